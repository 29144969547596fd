//! Programs and kernel modules that only some services need. Errors are sentences.

use std::{fs, path::Path, time::Duration};

use holdfast_edge::run::{self, Cmd};

/// A call of an installed program, to be given its arguments.
pub fn program(name: &str, deadline: Duration) -> Result<Cmd, String> {
    let path = run::find(name).ok_or_else(|| format!("{name} is not installed"))?;
    Ok(Cmd::new(path, deadline))
}

/// Runs a program to its end, and returns its standard output. Fails unless the exit code is 0.
pub fn call(name: &str, args: &[&str], deadline: Duration) -> Result<String, String> {
    let output = run::run(&program(name, deadline)?.args(args.iter().copied()));
    output.map(|output| output.stdout).map_err(|error| error.to_string().replace('\n', " "))
}

fn is_loaded(module: &str) -> bool {
    let dir = Path::new("/sys/module").join(module.replace('-', "_"));
    // Built-in modules have no such file. Another service may be loading this one right now.
    fs::read_to_string(dir.join("initstate")).map_or_else(|_| dir.exists(), |state| state.trim() == "live")
}

/// Whether the running kernel has this module: loaded, built in or installed. Starts no process.
pub fn has_module(module: &str) -> bool {
    let lists = |file: &str| {
        let kernel = nix::sys::utsname::uname().ok()?;
        let list = fs::read_to_string(Path::new("/lib/modules").join(kernel.release()).join(file)).ok()?;
        Some(list.replace('-', "_").contains(&format!("/{}.ko", module.replace('-', "_"))))
    };
    is_loaded(module) || ["modules.dep", "modules.builtin"].into_iter().any(|file| lists(file) == Some(true))
}

/// Loads those of the modules that are not loaded yet, with one process at most.
pub fn load_modules(modules: &[&str]) -> Result<(), String> {
    let missing: Vec<_> = modules.iter().copied().filter(|module| !is_loaded(module)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    call("modprobe", &[&["-a"], &missing[..]].concat(), Duration::from_secs(120)).map(drop)
}

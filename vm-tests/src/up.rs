//! The word `up`: builds what is missing, starts the server, has the boxes booted and made a cluster.

use crate::accel;
use crate::client::{self, Input};
use crate::cluster;
use crate::image::{self, Image};
use crate::machine::{Accel, Machine};
use crate::paths::{Key, Paths, lock};
use crate::request::{Config, Request};
use crate::system::installation;
use crate::template;
use anyhow::{Context, Result, bail};
use std::env;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

const SERVER_LIMIT: Duration = Duration::from_secs(10);

/// What is asked for.
#[derive(Debug, Clone, Copy)]
pub struct Wish {
    /// How many boxes.
    pub boxes: usize,
    /// Blank disks of each.
    pub disks: usize,
    /// The size of each.
    pub disk_bytes: u64,
    /// Without a cluster.
    pub is_bare: bool,
    /// With a thin pool main.
    pub is_thin: bool,
}

/// Image, initramfs, saved state: everything boxes start from.
pub fn build(paths: &Paths) -> Result<(Image, Machine, PathBuf)> {
    image::check_host()?;
    let _lock = lock(&paths.cache.join("lock"))?;
    let modules: Vec<_> = [modules("drbd")?, modules("zfs")?, utils()?].into_iter().flatten().collect();
    let image = image::ensure(paths, &modules)?;
    let initrd = image::ensure_initrd(paths, &image)?;
    let accel = accel::ensure(paths, &image.vmlinuz, &initrd)?;
    let memory = env::var("LAB_MEMORY").unwrap_or_else(|_| "512".to_owned());
    let machine = Machine { vmlinuz: image.vmlinuz.clone(), initrd, root: image.root.clone(), accel, memory };
    let template = template::ensure(paths, &machine, &image.key)?;
    Ok((image, machine, template))
}

/// The folder that DRBD_MODULES or ZFS_MODULES names.
fn modules(of: &str) -> Result<Option<PathBuf>> {
    let name = format!("{}_MODULES", of.to_uppercase());
    let Some(folder) = env::var_os(&name).filter(|folder| !folder.is_empty()) else {
        return Ok(None);
    };
    let folder = fs::canonicalize(&folder).with_context(|| format!("{name}={}", folder.to_string_lossy()))?;
    if !folder.join(format!("{of}.ko")).exists() {
        bail!("{name}={}: there is no {of}.ko in it", folder.display());
    }
    Ok(Some(folder))
}

/// The package that DRBD_UTILS names.
fn utils() -> Result<Option<PathBuf>> {
    let Some(file) = env::var_os("DRBD_UTILS").filter(|file| !file.is_empty()) else { return Ok(None) };
    let found = fs::canonicalize(&file).ok().filter(|path| path.is_file());
    found.map(Some).with_context(|| format!("DRBD_UTILS={}: name a .deb file", file.to_string_lossy()))
}

/// Does what is wished.
pub fn up(paths: &Paths, wish: Wish) -> Result<()> {
    let _lock = lock(&paths.state.join("lock"))?;
    if client::running(paths).is_some() {
        bail!("a lab is up already: `vm-tests/lab status` shows it, `vm-tests/lab down` ends it");
    }
    client::down(paths)?;
    if paths.boxes().exists() {
        fs::remove_dir_all(paths.boxes())?;
    }
    let begin = Instant::now();
    let (image, machine, template) = build(paths)?;
    let daemon = daemon(paths, wish.is_bare)?;
    let drbd = match modules("drbd")? {
        None => "the kernel's own 8.4 (DRBD_MODULES=DIR for version 9)".to_owned(),
        Some(folder) => format!("the modules in {}", folder.display()),
    };
    let run =
        nix::unistd::mkdtemp(Path::new("/tmp/lab.XXXXXX")).context("cannot make a directory in /tmp")?;
    std::os::unix::fs::symlink(&run, paths.run_link())?;
    let accel = machine.accel;
    let Wish { boxes, disks, disk_bytes, is_bare, is_thin } = wish;
    let kept = (!is_bare).then(|| kept(paths, &wish, &template, daemon.as_deref())).transpose()?;
    let config = Config {
        boxes,
        disks,
        disk_bytes,
        is_thin,
        machine,
        template,
        kernel: image.kernel,
        drbd,
        kept,
        daemon,
        run,
    };
    fs::write(paths.config(), serde_json::to_vec_pretty(&config)?)?;

    let built = begin.elapsed();
    start_server(paths, &config)?;
    let started = boot_and_form(paths, &config);
    if started.is_err() {
        eprintln!("lab: the boxes are left as they are; `vm-tests/lab down` ends them");
    }
    started?;
    let emulated = if accel == Accel::Tcg { ", emulated" } else { "" };
    let drbd = &config.drbd;
    eprintln!(
        "lab: {boxes} boxes are up{emulated}; drbd is {drbd}; {:.1} s for building, {:.1} s for starting",
        built.as_secs_f32(),
        (begin.elapsed() - built).as_secs_f32()
    );
    Ok(())
}

fn boot_and_form(paths: &Paths, config: &Config) -> Result<()> {
    let is_formed = config.kept.as_ref().is_some_and(|kept| kept.exists());
    if client::call(paths, &Request::Boot, Input::Nothing)? != 0 {
        bail!("not all boxes started");
    }
    match config.kept {
        None => Ok(()),
        Some(_) => cluster::form(paths, config, is_formed).context("no cluster came about"),
    }
}

/// Has later labs start from this one's disks, unless there are some of one like it.
pub fn keep(paths: &Paths) -> Result<()> {
    let config: Config = serde_json::from_slice(&fs::read(paths.config()).context("no lab is up")?)?;
    if config.kept.as_ref().is_some_and(|kept| kept.exists()) {
        return Ok(());
    }
    if client::call(paths, &Request::Keep, Input::Nothing)? != 0 {
        bail!("the boxes were not kept");
    }
    cluster::form(paths, &config, true)
}

/// Where the word `keep` puts the disks of a lab like this one.
fn kept(paths: &Paths, wish: &Wish, template: &Path, daemon: Option<&Path>) -> Result<PathBuf> {
    let mut key = Key::default();
    key.add(template.as_os_str().as_encoded_bytes()).add(format!("{wish:?}"));
    for file in installation(paths, daemon)? {
        key.add_path(&file.from)?;
    }
    Ok(paths.cache.join(format!("cluster-{}", key.finish())))
}

/// The daemon to install. A cluster needs one as fresh as the sources; bare boxes take what there is.
fn daemon(paths: &Paths, is_bare: bool) -> Result<Option<PathBuf>> {
    if let Some(elsewhere) = env::var_os("LAB_DAEMON").filter(|file| !file.is_empty()) {
        let file = fs::canonicalize(&elsewhere);
        return file.map(Some).with_context(|| format!("LAB_DAEMON={}", elsewhere.to_string_lossy()));
    }
    let daemon = paths.repo.join("target/release/holdfast");
    if !is_bare {
        let built = Command::new("cargo")
            .args(["build", "--quiet", "--release", "--locked", "--target-dir"])
            .arg(paths.repo.join("target"))
            .current_dir(&paths.repo)
            .status()
            .context("cannot run cargo")?;
        if !built.success() {
            bail!("holdfast did not build");
        }
    }
    Ok(daemon.exists().then_some(daemon))
}

fn start_server(paths: &Paths, config: &Config) -> Result<()> {
    let log = File::create(paths.server_log())?;
    let mut server = Command::new(env::current_exe()?)
        .arg("serve")
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("cannot start the lab's server")?;
    let deadline = Instant::now() + SERVER_LIMIT;
    while !config.control().exists() {
        if server.try_wait()?.is_some() || Instant::now() > deadline {
            let said = fs::read_to_string(paths.server_log()).unwrap_or_default();
            bail!("the lab's server did not start: {}", said.trim());
        }
        thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

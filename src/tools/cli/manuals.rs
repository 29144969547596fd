//! Man pages and shell completion, generated from the command line's definition.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

use clap_complete::env::{Bash, CompleteEnv, EnvCompleter, Fish, Zsh};
use clap_mangen::Man;

use super::{Outcome, grammar::definition};

/// A shell sets this when it asks for completions.
const VARIABLE: &str = "HOLDFAST_COMPLETE";

/// If a shell asks for completions, prints them and exits.
pub(super) fn complete() {
    CompleteEnv::with_factory(definition).var(VARIABLE).complete();
}

/// Writes all files below `share`, where Debian's man and shells look for them.
pub(super) fn install(share: &Path) -> Outcome {
    let create = |dir: &str, name: &str| {
        fs::create_dir_all(share.join(dir)).and_then(|()| File::create(share.join(dir).join(name)))
    };
    let mut root = definition().disable_help_subcommand(true);
    root.build();
    let public = root.get_subcommands().filter(|command| !command.is_hide_set());
    for command in public.flat_map(|command| command.get_subcommands().chain([command])).chain([&root]) {
        // An empty date would shift the other fields of the title.
        let page = Man::new(command.clone()).section("8").date(env!("CARGO_PKG_VERSION")).source("holdfast");
        let mut roff = Vec::new();
        page.render(&mut roff)?;
        let roff = String::from_utf8(roff)?
            .replace(
                ".SH EXTRA
Examples:",
                ".SH EXAMPLES",
            )
            .replace(".SH EXTRA", ".SH NOTES");
        create("man/man8", &page.get_filename())?.write_all(roff.as_bytes())?;
    }
    let register = |shell: &dyn EnvCompleter, mut file: File| -> io::Result<File> {
        shell.write_registration(VARIABLE, "holdfast", "holdfast", "holdfast", &mut file).map(|()| file)
    };
    register(&Bash, create("bash-completion/completions", "holdfast")?)?;
    register(&Fish, create("fish/vendor_completions.d", "holdfast.fish")?)?;
    // zsh loads this file at the first Tab, which it then has to answer too.
    let mut zsh = register(&Zsh, create("zsh/vendor-completions", "_holdfast")?)?;
    Ok(writeln!(zsh, "$_comps[holdfast] \"$@\"")?)
}

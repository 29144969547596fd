//! `holdfast api`: runs the server, or edits the tree's `credentials`.

use std::{
    env,
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use holdfast_api::{
    credentials::{AUTHORITY, Authority, CLIENT, Issued, clients},
    server::{Listen, Server},
};
use holdfast_edge::system::systemd::Systemd;
use holdfast_model::{refusal::quote, values::properties::Properties};

use super::{
    Failure, Global, Outcome, fail,
    grammar::api::{Api, Verb},
    say,
};
use crate::{client::unreadable, failure::Kind};

/// The daemon gives up on a request after this time.
const COMMIT_WITHIN: Duration = Duration::from_secs(10);

pub(super) fn run(args: &Global, api: &Api) -> Outcome {
    let Some(verb) = &api.verb else { return serve(api) };
    let file = Credentials(args.mount().join("credentials"));
    let all = file.read()?;
    match verb {
        Verb::Issue { name, dir, read_only } => issue(&file, &all, name, dir, *read_only),
        Verb::Revoke { name: Some(name), .. } if clients(&all).all(|client| client.name != name) => {
            fail(format!(
                "there are no credentials {}: to see the existing names, run holdfast api list",
                quote(name)
            ))
        }
        Verb::Revoke { name: Some(name), .. } => file.set(&format!("{CLIENT}{name}"), ""),
        Verb::Revoke { name: None, .. } => all.iter().try_for_each(|(key, _)| file.set(key, "")),
        Verb::List => {
            clients(&all).for_each(|client| say(format_args!("{} {}", client.name, client.role)));
            Ok(())
        }
    }
}

fn serve(api: &Api) -> Outcome {
    holdfast_edge::log::start(false);
    // Debian's kernel would give huge pages to the heap and to the stack of each call.
    if let Err(error) = nix::sys::prctl::set_thp_disable(true) {
        log::warn!("huge pages cannot be disabled, which wastes memory: {error}");
    }
    let (http, https) = (api.http.iter().copied(), api.https.iter().copied());
    let given: Vec<_> = http.map(Listen::Http).chain(https.map(Listen::Https)).collect();
    let server = Server::bind(&api.socket, &if given.is_empty() { Listen::defaults() } else { given })?;
    server.urls.iter().for_each(|url| say(format_args!("listening on {url}")));
    Systemd::at(env::var_os("NOTIFY_SOCKET").as_deref()).alive();
    server.run()
}

fn issue(file: &Credentials, all: &Properties, name: &str, dir: &Path, read_only: bool) -> Outcome {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.len() > 48 || !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_plain) {
        let rule =
            "use up to 48 letters, digits, dots, hyphens and underscores, beginning with a letter or digit";
        return Err(Failure::new(format!("{} is not a name: {rule}", quote(name))).of(Kind::Usage));
    }
    if clients(all).any(|client| client.name == name) {
        return fail(format!(
            "the credentials {name:?} exist: choose another name, or first revoke them with holdfast api \
             revoke {name}"
        ));
    }
    let unwritable = |error| fail(format!("{dir:?} cannot be created ({error}): name a new directory"));
    DirBuilder::new().mode(0o700).create(dir).or_else(unwritable)?;
    let register = || {
        let issued = file.authority()?.issue(name, read_only)?;
        save(dir, &issued).or_else(unwritable)?;
        file.set(&format!("{CLIENT}{name}"), &issued.record)?;
        issued.files.iter().for_each(|(name, _)| say(dir.join(name).display()));
        Ok(())
    };
    register().inspect_err(|_| drop(fs::remove_dir_all(dir)))
}

fn save(dir: &Path, issued: &Issued) -> io::Result<()> {
    issued.files.iter().try_for_each(|(name, text)| {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(dir.join(name))?;
        file.write_all(text.as_bytes()).and_then(|()| file.sync_all())
    })
}

/// The file in the tree.
struct Credentials(PathBuf);

impl Credentials {
    fn read(&self) -> Result<Properties, Failure> {
        match fs::read_to_string(&self.0) {
            Ok(text) => Properties::parse(text.trim()).or_else(|why| fail(format!("{:?}: {why}", self.0))),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                fail("only root can manage credentials: use sudo")
            }
            Err(error) => Err(unreadable(&self.0, &error)),
        }
    }

    /// An empty value deletes the key.
    fn set(&self, key: &str, value: &str) -> Outcome {
        let change = Properties::from_iter([(key.to_owned(), value.to_owned())]);
        fs::write(&self.0, change.to_string()).or_else(|error| {
            fail(format!(
                "{key:?} cannot be changed ({error}): for the reason, run tail {}",
                self.0.with_file_name("errors").display()
            ))
        })
    }

    /// Creates it on first use. The leader refuses to replace a key, so concurrent commands end up with the same one.
    fn authority(&self) -> Result<Authority, Failure> {
        let is_missing = || self.read().map(|all| all.get(AUTHORITY).is_none());
        if is_missing()?
            && let Err(failure) = self.set(AUTHORITY, &Authority::generate()?)
        {
            // The refusal can arrive before the commit that caused it.
            let refused = Instant::now();
            while is_missing()? {
                if refused.elapsed() > COMMIT_WITHIN {
                    return Err(failure);
                }
                sleep(Duration::from_millis(50));
            }
        }
        Ok(Authority::of(&self.read()?)?)
    }
}

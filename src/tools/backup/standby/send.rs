//! The sending side of a standby.

use std::{
    io::{self, BufReader, BufWriter, ErrorKind, Read, Write},
    process::Command,
    thread,
};

use holdfast_edge::stream::Named;
use holdfast_model::{
    backup::Plan,
    values::names::{SnapshotName, VolumeName},
};

use super::link::{Request, pump, read_line, write_line};
use crate::{
    backup::{
        child::{Child, Control},
        claim::Claim,
        receive::local_name,
        send::Source,
    },
    client::{Spec, Tree},
    console::say,
    failure::{Kind, Outcome, fail},
};

/// Brings the standby on `host` to the snapshot `new`, which was taken at `at_s`.
pub(crate) fn send(
    tree: Tree<'_>,
    claim: &mut Claim<'_>,
    plan: &Plan,
    host: &str,
    new: &Source,
    at_s: u64,
) -> Outcome {
    let name = claim.volume.name.clone();
    if !claim.volume.is_thin()? {
        return fail(format!("a standby needs a thin or ZFS pool: echo POOL > volumes/{name}/pool"));
    }
    let request = Request {
        volume: VolumeName::new(name.as_str())?,
        pool: plan.standby_pool.clone(),
        sector_size: claim.volume.read(Spec::SECTOR_SIZE)?,
    };
    let (mut ssh, (input, to), (from, output)) = (Command::new("ssh"), io::pipe()?, io::pipe()?);
    ssh.args(["-T", "-oBatchMode=yes", "-oServerAliveInterval=30", "--", host, "holdfast offsite accept"]);
    ssh.stdin(input).stdout(output);
    let (child, control) = (Child::start("ssh", "openssh-client", ssh)?, Control::default());
    thread::scope(|scope| {
        let ended = scope.spawn(|| child.wait(plan.timeout_s, &control, |_| Kind::Other).map(drop));
        let talked = talk(tree, claim, &request, new, (&from, to), &control);
        let ended = ended.join().unwrap_or_else(|_| fail("ssh was lost"));
        match talked {
            Err(error) if error.kind() != ErrorKind::BrokenPipe || ended.is_ok() => Err(error.into()),
            Ok(()) | Err(_) => ended,
        }
    })?;
    (claim.state.standby.at_s, claim.state.standby.base) = (Some(at_s), claim.state.offered.take());
    claim.state.standby.error = None;
    say(format_args!("{name}: the standby on {host} is current"));
    claim.save()
}

/// A broken pipe means that the other side has the reason.
fn talk(
    tree: Tree<'_>,
    claim: &mut Claim<'_>,
    request: &Request,
    new: &Source,
    (from, mut to): (impl Read, impl Write + Send),
    control: &Control,
) -> io::Result<()> {
    write_line(&mut to, request)?;
    let (name, there): (_, Option<Vec<String>>) = (&request.volume, read_line(BufReader::new(from))?);
    let is_there = |snapshot: &&String| {
        let named = SnapshotName::new(snapshot.as_str())
            .ok()
            .zip(claim.volume.read(&format!("snapshots/{snapshot}/id")).ok());
        named
            .zip(there.as_ref())
            .is_some_and(|((name, id), there)| there.contains(&local_name(&Named { name, id })))
    };
    let base =
        [&claim.state.offered, &claim.state.standby.base].into_iter().flatten().find(is_there).cloned();
    let start_over = format!("to start over, run this there: mv volumes/{name} volumes/{name}-old");
    if there.is_some() && base.is_none() {
        let has_differing_base =
            claim.state.standby.base.as_ref().is_some_and(|base| claim.volume.copies_differ(base));
        let other_box = if has_differing_base {
            "the copies of the last one differ, so only the box that sent it can continue; if that box has lost it, "
        } else {
            ""
        };
        return Err(io::Error::other(format!(
            "the second cluster's {name} shares no snapshot with this one; {other_box}{start_over}"
        )));
    }
    let old = base.as_ref().map(|base| Source::open(tree, &format!("{name}@{base}"))).transpose();
    let old = old.map_err(|it| io::Error::other(format!("{}; {start_over}", it.text)))?;
    if old.as_ref().is_some_and(|old| !old.devices.keys().eq(new.devices.keys())) {
        return Err(io::Error::other(format!("the second cluster's {name} has other devices; {start_over}")));
    }
    let (stream, writer) = io::pipe()?;
    thread::scope(|scope| {
        let (pumped, writer) = (scope.spawn(|| pump(stream, to, control)), BufWriter::new(writer));
        (claim.state.standby.base, claim.state.offered) = (base, Some(new.named.name.to_string()));
        claim.save().map_err(|it| io::Error::other(it.text))?;
        new.send(old.as_ref(), writer)?;
        pumped.join().unwrap_or_else(|_| Err(ErrorKind::BrokenPipe.into()))
    })
}

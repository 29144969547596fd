//! What can be typed at the prompt, by example.

use std::fmt::Write;

/// An example, and what it does.
const ROWS: [(&str, &str); 56] = [
    ("", "in the leader's /cluster directory:"),
    ("mkdir volumes/db", "also rmdir, cat, ls, mv"),
    ("write volumes/db/size 1G", "echo 1G > volumes/db/size"),
    ("on box2 cat health", "run a command in that box's /cluster directory"),
    ("ask box2 rmdir volumes/db", "the same, without waiting for the result"),
    ("", "using a volume on a box:"),
    ("use db box1", "open it for writing: with DRBD 9 that makes it Primary there"),
    ("put db box1", "write test data"),
    ("get db box1", "read it, and compare with the last write"),
    ("unuse db box1", "close it"),
    ("abort db box1 /srv/db", "the file system mounted there shuts down after an error"),
    ("fstab box1 /cluster/volumes/db/device /srv/db ext4 defaults", "set the box's /etc/fstab"),
    (
        "service box1 fails",
        "services fail to start; other modes: `lacks` (missing package), `hangs` (at unmount), `stops` \
         (shutdown)",
    ),
    ("", "boxes and network:"),
    ("crash box1", "kill its daemon"),
    ("start box1", "start its daemon"),
    ("power-off box1", "cut its power"),
    ("power-on box1", "boot it; the daemon starts a second later"),
    ("cut box1 box2", "cut the network between the two"),
    ("cut-from box1 box2", "drop packets from the first to the second"),
    ("mend", "undo cut, cut-from, blind, stale, service and fail-step"),
    ("usurp box2", "make it act as leader without an election"),
    ("lose-stores", "kill all daemons and delete all stores; volumes stay available"),
    ("rebuild box1", "rebuild the cluster from that box; then add the others: join box2"),
    ("clock box2 31536000", "advance its wall clock by that many seconds"),
    ("leave box3", "run holdfast leave, after rmdir nodes/box3"),
    ("replace box3", "replace it with a new machine of that name, without disks"),
    ("join box3 box1", "join with a token from box1; add `again` to reuse the last token"),
    ("", "disks:"),
    ("plug box1 sdc 4G", "add a blank disk; for a used one, add its content: ext4, vg=vg0, vg=pve/data"),
    ("pull box1 sdc", "unplug the disk"),
    ("replug box1 disk4 sdc", "plug a disk in again, by its serial (show disks)"),
    ("break-disk box1 sdc", "all I/O on the disk fails"),
    ("overflow box1 fast", "fill the thin pool named fast; in a thick pool, overflow its snapshots"),
    ("weaken box1 sdc", "the disk returns an I/O error every 12 s"),
    ("rot db box1", "silently change some blocks of that copy"),
    ("wipe box1 sdc", "make it blank"),
    ("fill box1 sdc ext4", "write foreign data to the disk"),
    ("steer box1 sdc ssd", "simulate a udev rule with HOLDFAST_POOL=ssd"),
    ("blocks box1 sdc 4096", "set its logical block size, in bytes"),
    ("hide box1 sdc", "filter it out in lvm.conf; unhide reverts that"),
    ("", "daemon faults:"),
    (
        "fail-step box1 before",
        "its next operation fails; with `after` it succeeds but reports failure; with `wedged` it hangs",
    ),
    ("blind box1 lvm", "LVM queries fail; in place of lvm: disks, conf or drbd"),
    ("stale box1 500ms", "delay the results of its queries"),
    ("level 11", "from their next start, the daemons report this level; 11 is that of 0.4.0"),
    ("exact-names", "let volumes take resource names back from the trash"),
    ("", "the simulation:"),
    ("show volumes", "also boxes, disks, health, plan, steps (since last shown)"),
    ("run 10s", "advance the simulated time"),
    ("wait box1 --synced db", "advance until holdfast wait would return on that box"),
    ("until leader box2", "advance until the condition holds; docs/testing.md lists the conditions"),
    ("quiet", "advance until the cluster is idle"),
    ("cluster 5 8 2G", "start a new cluster: 5 boxes, DRBD 8, one 2G disk each"),
    ("boxes 3 9", "the same without disks or a cluster; then plug, init box1 sdb, join box2"),
    ("quit", "unmount everything and exit"),
];

/// The text of `help`.
pub(super) fn text() -> String {
    let width = ROWS.iter().map(|(example, _)| example.len()).max().unwrap_or(0);
    let mut text = String::new();
    for (example, what) in ROWS {
        // Writing to a String cannot fail.
        let _ = match example {
            "" => writeln!(text, "{what}"),
            example => writeln!(text, "  {example:width$}  {what}"),
        };
    }
    text.truncate(text.trim_end().len());
    text
}

#[cfg(test)]
mod tests {
    use holdfast_sim::Command;

    use super::*;

    #[test]
    fn every_example_can_be_typed() {
        for (example, _) in ROWS.iter().filter(|(example, _)| !["", "quit"].contains(example)) {
            assert!(Command::parse(example).is_ok(), "{example}");
        }
    }
}

"""The exceptions of docs/guarantees.md and docs/kernels.md that random rounds meet. They are counted, and repaired as the manual says.

Each needs its own evidence, so that it cannot excuse another fault.
"""

from copies import LostBlocks
from lab import BOXES, GENERATION, at_once, shell, succeeds, until
from load import Volume

IS_AFFECTED = "grep -x '9.3.[0-3]' /sys/module/drbd/version"


def forget_evidence() -> None:
    """The journal keeps the kernel's messages."""
    at_once(lambda box: shell(box, "dmesg --clear"), BOXES)


def missed_client_in_resync(volume: Volume, loss: LostBlocks) -> bool:
    """On DRBD 9.3.3, what a diskless client writes during the resync of a returning copy may never reach that copy."""
    was_skipped = f"dmesg | grep 'drbd {volume.name}/.* {loss.box}: pdsk( .* -> Inconsistent ).* replication( yes -> no )'"
    return all(box not in volume.copies and succeeds(box, f"{IS_AFFECTED} && {was_skipped}") for box in loss.writers)


def acknowledged_frozen_write(volume: Volume, loss: LostBlocks) -> bool:
    """On DRBD 9.3.3, a forced demotion reports success for the frozen write that only the local disk has. That is a writer's last."""
    (lane, number), *others = loss.missing
    was_forced = f"dmesg | grep -A 99 'drbd {volume.name}: susp-io( no -> quorum )' | grep 'drbd {volume.name}: Failing IOs'"
    return not others and number == volume.counts[lane] - 1 and succeeds(BOXES[lane], f"{IS_AFFECTED} && {was_forced}")


def has_false_difference(volume: Volume) -> bool:
    """On DRBD 9, a verification also counts the marks that a resync from two sources has left, although it finds none itself."""
    has_left_marks = f"journalctl _TRANSPORT=kernel | grep 'drbd {volume.name}/.*expected n_oos:'"
    has_found = f"dmesg | grep 'drbd {volume.name}/.*Out of sync: start='"
    is_reported = GENERATION == 9 and succeeds("box1", f"grep differ {volume}/checked")
    return is_reported and any(succeeds(box, has_left_marks) for box in BOXES) and not any(succeeds(box, has_found) for box in BOXES)


def repair(volume: Volume, source: str) -> None:
    """docs/volumes.md, verify and repair."""
    is_over = f"cat {volume}/checked; grep -x none {volume}/check"
    until(source, f"echo verify >{volume}/check")
    until(source, f"{is_over} && grep differ {volume}/checked")
    until(source, f"echo {source} >{volume}/check")
    until(source, f"{is_over} && grep ^ok {volume}/checked")

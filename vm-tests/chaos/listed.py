"""The defect in docs/kernels.md that random rounds meet. It is counted, and repaired as the manual says.

It needs its own evidence, so that it cannot excuse another fault.
"""

from lab import BOXES, GENERATION, at_once, shell, succeeds, until
from load import Volume



def forget_evidence() -> None:
    """The journal keeps the kernel's messages."""
    at_once(lambda box: shell(box, "dmesg --clear"), BOXES)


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

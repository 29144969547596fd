"""The failures of docs/guarantees.md, and their repairs."""

from dataclasses import dataclass
from random import Random

import hardware
import keepsakes
from lab import BOXES, Failure, lab, until

KINDS = ("power", "freeze", "isolation", "link", "disk", "daemon", "disk-replaced", "box-replaced")
# On both sides of DRBD's timeouts, and of the half minute after which a missing disk's copies are replaced.
DURATIONS_S = (1, 3, 5, 8, 12, 20, 40)
FAILOVER_FROM_S = 12


@dataclass(frozen=True)
class Fault:
    kind: str
    box: str
    # The other end of a link.
    peer: str
    seconds: int
    # The pool whose disk is hit.
    pool: str = "main"

    @classmethod
    def draw(cls, random: Random, kinds: list[str]) -> "Fault":
        box, peer = random.sample(BOXES, 2)
        kind, seconds, pool = random.choice(kinds), random.choice(DURATIONS_S), random.choice(list(hardware.DISK_SIZES))
        if kind == "disk-replaced":
            return DeadDisk(kind, box, peer, seconds, pool, vanishes=random.random() < 0.5, is_released_first=random.random() < 0.5)
        return (DeadBox if kind == "box-replaced" else cls)(kind, box, peer, seconds, pool)

    def __str__(self) -> str:
        detail = {"link": f" to {self.peer}", "disk": f" in {self.pool}"}.get(self.kind, "")
        return f"{self.kind} of {self.box}{detail} for {self.seconds} s"

    def destroys_copies(self) -> bool:
        return False

    def takes_box(self) -> bool:
        return self.kind in ("power", "freeze", "isolation")

    def needs_failover(self) -> bool:
        """It then lasts until the box's volumes are in use elsewhere."""
        return self.takes_box() and self.seconds >= FAILOVER_FROM_S

    def commands(self) -> tuple[list[str], list[str]]:
        box, disk = self.box, hardware.serials[self.box, self.pool]
        return {
            "power": (["power-off", box], ["power-on", box]),
            "freeze": (["freeze", box], ["thaw", box]),
            "isolation": (["cut", box], ["mend"]),
            "link": (["cut", box, self.peer], ["mend"]),
            "disk": (["pull-disk", box, disk], ["add-disk", box, hardware.DISK_SIZES[self.pool], "--serial", disk]),
            "daemon": (
                ["sh", box, "systemctl kill -s KILL holdfast; systemctl stop holdfast"],
                ["sh", box, "systemctl start holdfast"],
            ),
        }[self.kind]

    def begin(self) -> None:
        lab(*self.commands()[0])

    def end(self) -> None:
        lab(*self.commands()[1])


@dataclass(frozen=True)
class DeadDisk(Fault):
    """A disk dies for good. The operator replaces it after `seconds`."""

    # Otherwise it stays plugged in, and fails all I/O.
    vanishes: bool = True
    is_released_first: bool = True

    def __str__(self) -> str:
        how, first = "vanishes" if self.vanishes else "fails", "released" if self.is_released_first else "replaced"
        return f"the disk of {self.box} in {self.pool} {how}, and is {first} first, after {self.seconds} s"

    def destroys_copies(self) -> bool:
        return True

    def begin(self) -> None:
        lab("pull-disk" if self.vanishes else "break-disk", self.box, hardware.serials[self.box, self.pool])

    def end(self) -> None:
        serial, lost = hardware.serials[self.box, self.pool], keepsakes.destroy(self.box, [self.pool])
        if not self.is_released_first:
            hardware.plug_blank(self.box, self.pool)
        named = hardware.release(self.box, serial)
        if not self.vanishes:
            lab("pull-disk", self.box, serial)
        if self.is_released_first:
            hardware.plug_blank(self.box, self.pool)

        for it in lost:
            if named.isdisjoint({it.name, f"{it.name.partition('@')[0]}@*"}):
                raise Failure(f"the release gave up {it.name}, and named only {named}")
            keepsakes.kept.remove(it)


@dataclass(frozen=True)
class DeadBox(Fault):
    """A box dies for good. A new machine with blank disks takes its name."""

    def __str__(self) -> str:
        return f"{self.box} dies, and is replaced after {self.seconds} s"

    def destroys_copies(self) -> bool:
        return True

    def takes_box(self) -> bool:
        return True

    def needs_failover(self) -> bool:
        return True

    def begin(self) -> None:
        lab("power-off", self.box)

    def end(self) -> None:
        # Last copies would block its removal.
        for it in keepsakes.destroy(self.box, list(hardware.DISK_SIZES)):
            keepsakes.remove(it, self.peer)
        snapshots = "volumes/*/snapshots/s volumes/*/snapshots/overwritten-*"
        until(self.peer, f'for it in {snapshots}; do [ "$(cat $it/on)" != {self.box} ] || rmdir $it || exit 1; done')
        hardware.replace_box(self.box)


@dataclass(frozen=True)
class DroppedWrites(Fault):
    """The planted fault, which is outside the guarantees: the LV `kind` acknowledges writes, and drops them."""

    def __str__(self) -> str:
        return f"{self.kind} on {self.box} drops writes for {self.seconds} s"

    def commands(self) -> tuple[list[str], list[str]]:
        name = f"holdfast--main-{self.kind}"
        zero = f"0 $(blockdev --getsz /dev/mapper/{name}) zero"
        return (
            ["sh", self.box, f'dmsetup table {name} >/run/table && dmsetup load {name} --table "{zero}" && dmsetup resume {name}'],
            ["sh", self.box, f"dmsetup load {name} /run/table && dmsetup resume {name}"],
        )

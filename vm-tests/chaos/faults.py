"""The failures of docs/guarantees.md, and their repairs."""

from dataclasses import dataclass
from random import Random

from lab import BOXES, lab

KINDS = ("power", "freeze", "isolation", "link", "disk", "daemon")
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

    @classmethod
    def draw(cls, random: Random, kinds: list[str]) -> "Fault":
        box, peer = random.sample(BOXES, 2)
        return cls(random.choice(kinds), box, peer, random.choice(DURATIONS_S))

    def __str__(self) -> str:
        return f"{self.kind} of {self.box}{f' to {self.peer}' if self.kind == 'link' else ''} for {self.seconds} s"

    def takes_box(self) -> bool:
        return self.kind in ("power", "freeze", "isolation")

    def needs_failover(self) -> bool:
        """It then lasts until the box's volumes are in use elsewhere."""
        return self.takes_box() and self.seconds >= FAILOVER_FROM_S

    def commands(self) -> tuple[list[str], list[str]]:
        box, disk = self.box, f"{self.box}-d1"
        return {
            "power": (["power-off", box], ["power-on", box]),
            "freeze": (["freeze", box], ["thaw", box]),
            "isolation": (["cut", box], ["mend"]),
            "link": (["cut", box, self.peer], ["mend"]),
            "disk": (["pull-disk", box, disk], ["add-disk", box, "4G", "--serial", disk]),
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

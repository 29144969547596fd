"""What stays idle across rounds: snapshots, and a volume with one copy. Only the loss of its last copy may take any of it."""

from dataclasses import dataclass
from random import Random

from hardware import DISK_SIZES
from lab import BOXES, Failure, shell, until
from load import Volume

SNAPSHOTS_MAX = 3
SINGLE = "single"


@dataclass
class Keepsake:
    # As `lose=` names it.
    name: str
    path: str
    pool: str
    # What each box with a copy reads.
    sums: dict[str, str]

    def read(self, box: str) -> str:
        if self.name == SINGLE:
            return shell(box, f"set -o pipefail; dd if=/dev/holdfast-{self.pool}/{SINGLE}.0 bs=1M count=1 iflag=direct status=none | cksum")
        return shell(box, f"set -o pipefail; head -c $(cat {self.path}/length) {self.path}/device | cksum")


kept: list[Keepsake] = []


def renew(random: Random, volumes: list[Volume], number: int) -> None:
    """Before a round: the volume with one copy exists, and a new snapshot replaces the oldest."""
    box, pool, volume = random.choice(BOXES), random.choice(list(DISK_SIZES)), random.choice(volumes)
    if all(it.name != SINGLE for it in kept):
        create_single(box, pool)

    snapshots = [it for it in kept if it.name != SINGLE]
    # A thick volume can have only one.
    is_in_the_way = [it for it in snapshots if it.pool == volume.pool == "thick"]
    for old in is_in_the_way or snapshots[: 1 - SNAPSHOTS_MAX]:
        remove(old, "box1")
    take_snapshot(volume, f"k{number}")


def create_single(box: str, pool: str) -> None:
    path = f"volumes/{SINGLE}"
    until(box, f"mkdir -p {path} && echo size=4M replicas=1 place={box} pool={pool} >{path}/spec")
    until(box, f"holdfast wait --primary --timeout 20 {SINGLE}")
    shell(box, f"dd if=/dev/urandom of={path}/device bs=1M count=1 iflag=fullblock oflag=direct conv=fsync status=none")
    until(box, f"grep ^9 nodes/{box}/drbd || echo secondary >{path}/on/{box}/role")
    keep(Keepsake(SINGLE, path, pool, {}), [box])


def take_snapshot(volume: Volume, name: str) -> None:
    path = f"{volume}/snapshots/{name}"
    until("box1", f"mkdir -p {path} && holdfast wait --timeout 60 {volume.name}@{name}")
    keep(Keepsake(f"{volume.name}@{name}", path, volume.pool, {}), shell("box1", f"cat {path}/on").split())


def keep(keepsake: Keepsake, boxes: list[str]) -> None:
    for box in boxes:
        until(box, f"[ -e {keepsake.path}/device ]")
        keepsake.sums[box] = keepsake.read(box)
    kept.append(keepsake)


def remove(keepsake: Keepsake, box: str) -> None:
    until(box, f"[ ! -e {keepsake.path} ] || rmdir {keepsake.path}")
    if keepsake.name == SINGLE:
        until(box, f'for entry in trash/{SINGLE}@*; do [ ! -e "$entry" ] || rmdir "$entry"; done')
    kept.remove(keepsake)


def destroy(box: str, pools: list[str]) -> list[Keepsake]:
    """These pools of the box are lost. Returns what had its last copy there."""
    for it in kept:
        if it.pool in pools:
            it.sums.pop(box, None)
    return [it for it in kept if not it.sums]


def check() -> None:
    """Each copy that no fault has destroyed is as it was."""
    for it in kept:
        for box, expected in it.sums.items():
            if (found := it.read(box)) != expected:
                raise Failure(f"{it.name} on {box} has the checksum {found}, and had {expected}")

"""Routine requests that keep the data and two copies. Each function draws one for a volume."""

from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

from lab import BOXES, GENERATION, shell
from load import Volume

STEP_MIB = 4


@dataclass
class Request:
    command: str
    # Conditions and commands for /cluster: what holds in the end if it was accepted, and what removes its remains.
    done: str
    cleanup: str = "true"
    # The volume whose copies or service it moves. A fault may stop that one until the repair.
    moves: Volume | None = None
    # The volume that it captures, and the directory of the result.
    captures: tuple[Volume, str] | None = None
    is_accepted: bool = False
    counts_before: list[int] = field(default_factory=list)


def grow(random: Random, volume: Volume) -> Request:
    size = f"{(volume.size_bytes >> 20) + STEP_MIB}M"
    return Request(f"echo {size} >{volume}/size", f"grep -x {size} {volume}/size && grep -x -e - {volume}/pending")


def snapshot(random: Random, volume: Volume) -> Request:
    path = f"{volume}/snapshots/s"
    done = f"grep -E '^(ready|failed)' {path}/state"
    return Request(f"mkdir {path}", done, f"[ ! -e {path} ] || rmdir {path}", captures=(volume, path))


def place(random: Random, volume: Volume) -> Request:
    """Moves a copy, or on DRBD 9 adds or removes a third."""
    spare = [box for box in BOXES if box not in volume.copies]
    if not spare or (GENERATION == 9 and random.random() < 0.3):
        copies = 2 if not spare else 3
        are_assigned = f"[ $(cat {volume}/on/*/kind | grep -cx replica) = {copies} ]"
        have_data = f"[ $(cat {volume}/on/*/disk | grep -cx UpToDate) = {copies} ]"
        return Request(f"echo {copies} >{volume}/replicas", f"{are_assigned} && {have_data}", moves=volume)

    # On DRBD 8.4, the copy of a Primary that no service manages would wait for the operator.
    is_pinned = GENERATION == 8 and not volume.is_served
    old = random.choice([box for box in volume.copies if not (is_pinned and box == volume.user)])
    done = f"grep -x UpToDate {volume}/on/{spare[0]}/disk && ! grep -x replica {volume}/on/{old}/kind"
    return Request(f"echo {spare[0]} one-copy=yes >{volume}/on/{old}/move-to", done, moves=volume)


def verify(random: Random, volume: Volume) -> Request:
    """The loss of a copy cancels it. `health` has its result."""
    return Request(f"echo verify >{volume}/check", f"grep -x none {volume}/check")


def tune(random: Random, volume: Volume) -> Request:
    option = f"c-max-rate={random.randrange(50, 500)}M"
    return Request(f"echo {option} >{volume}/options", f"grep {option} {volume}/options")


def move_service(random: Random, volume: Volume) -> Request:
    box = random.choice([box for box in volume.copies if box != volume.user])
    return Request(f"echo {box} >{volume}/serve-on", f"grep '^running on' {volume}/serving", moves=volume)


def move_leader(random: Random, volume: Volume) -> Request:
    return Request(f"echo {random.choice(BOXES)} >preferred-leader", "grep box leader", "echo auto >preferred-leader")


def cycle(random: Random, volume: Volume) -> Request:
    """The next step of another volume's life: it is created, renamed, removed, restored, and destroyed."""
    names = shell("box1", "echo volumes/* trash/*")
    if "volumes/new" in names:
        return Request("mv volumes/new volumes/renamed", "grep -x ready volumes/renamed/state")
    if "volumes/renamed" in names:
        return Request("rmdir volumes/renamed", "[ ! -e volumes/renamed ]")
    if "trash/renamed@" in names:
        return Request("mv trash/renamed@* volumes/restored", "grep -x ready volumes/restored/state")
    if "volumes/restored" in names:
        return Request("rmdir volumes/restored && rmdir trash/restored@*", "! grep dying status")
    unsized = "! grep ^unsized volumes/new/state || rmdir volumes/new"
    return Request("mkdir volumes/new && echo 8M >volumes/new/size", "grep -x ready volumes/new/state", unsized)


KINDS: list[Callable[[Random, Volume], Request]] = [grow, snapshot, place, verify, tune, move_service, move_leader, cycle]


# These have a single complete copy for a while, or name a box that must keep its copy.
NEED_ALL_COPIES = (place, cycle)


def draw(random: Random, volumes: list[Volume], copies_get_destroyed: bool) -> list[Request]:
    """Two requests of different kinds, which may concern the same volume."""
    kinds = [kind for kind in KINDS if not (copies_get_destroyed and kind in NEED_ALL_COPIES)]
    service = next(volume for volume in volumes if volume.is_served)
    return [kind(random, service if kind is move_service else random.choice(volumes)) for kind in random.sample(kinds, 2)]

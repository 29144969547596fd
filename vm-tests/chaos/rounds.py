"""Rounds of load, two routine requests and one fault. vm-tests/long/random-faults.sh starts the cluster.

SEED and a round's number determine its choices, but not the timing within the boxes.
"""

import os
import sys
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random

import copies
import faults
import hardware
import keepsakes
import listed
import routine
from faults import DroppedWrites, Fault
from lab import BOXES, GENERATION, PATIENCE_S, Failure, at_once, say, shell, succeeds, until
from load import BUSY_S, IDLE_S, Load, Session, Volume
from routine import Request

# The requests and the fault each begin at a random moment within this time.
SPREAD_S = 6
# The chance that nobody opens a volume in a round. DRBD then notices no fault of its disk.
UNUSED = 0.15
# `health` also reports the results of requests. A difference or a failed snapshot is judged once the host has compared the copies.
OK_OR_RESULT = "ok|volumes/[a-z]*: ([0-9]*K differ between|snapshot s has failed:) .*"

SERVICE = Volume("web", BUSY_S, mount="/srv/web", is_served=True)
BY_HAND = [Volume("busy", BUSY_S), Volume("idle", IDLE_S), Volume("files", BUSY_S, mount="/mnt/files", pool="thick")]
VOLUMES = [*BY_HAND, SERVICE]
tally: Counter[str] = Counter()


@dataclass
class Event:
    delay_s: float
    text: str
    action: Callable[[], None]

    def happen(self) -> None:
        time.sleep(self.delay_s)
        self.action()


def start(random: Random) -> Load:
    """On DRBD 9, a volume's user can be its tie-breaker, as a diskless client."""
    users = [(volume, random.choice(BOXES if GENERATION == 9 else volume.copies)) for volume in BY_HAND]
    users = [pair for pair in users if random.random() >= UNUSED]
    listed.forget_evidence()

    load = Load()
    load.follow(SERVICE)
    at_once(lambda pair: load.use(*pair), users)
    load.await_service(SERVICE, list(BOXES))
    return load


def ask(request: Request, box: str) -> None:
    if request.captures:
        request.counts_before = list(request.captures[0].counts)
    request.is_accepted = succeeds(box, request.command)
    tally["requests accepted" if request.is_accepted else "requests refused"] += 1


def fail_over(volume: Volume, fault: Fault, load: Load) -> None:
    survivors = [box for box in volume.copies if box != fault.box]
    if volume.is_served:
        load.await_service(volume, survivors)
    else:
        load.use(volume, survivors[0])
    tally["failovers"] += 1


def suffer(fault: Fault, load: Load, moving: list[Volume]) -> None:
    fault.begin()
    end = time.monotonic() + fault.seconds
    if fault.needs_failover():
        stranded = [volume for volume in VOLUMES if volume.user == fault.box and volume not in moving]
        at_once(lambda volume: fail_over(volume, fault, load), stranded)
        # docs/recovery.md: close the volumes on a box that was partitioned.
        for session in load.sessions:
            if session.box == fault.box and session.volume in stranded and not session.volume.is_served:
                session.close()
    time.sleep(max(0, end - time.monotonic()))
    fault.end()


def await_health(requests: list[Request], line: str = "ok") -> None:
    """No command helps: the accepted requests are done, and on all boxes `health` has only such lines, and advice."""
    done = " && ".join(f"{{ {request.done}; }}" for request in requests if request.is_accepted) or "true"
    settled = f"cat health && ! grep -vxE '{line}|advice: .*' health && ! grep -vx -e - volumes/*/pending && grep ^running {SERVICE}/serving"
    deadline = time.monotonic() + PATIENCE_S
    for box in BOXES:
        until(box, f"{settled} && ! grep -vx none volumes/*/check && {done}", int(deadline - time.monotonic()))


def judge(sessions: list[Session], fault: Fault, moving: list[Volume]) -> None:
    """Nobody read stale data, and only those whom the fault has hit got errors."""
    for session in sessions:
        is_hit = fault.takes_box() and session.box == fault.box
        may_have_one_copy = GENERATION == 8 and session.volume in moving
        may_fail = is_hit or may_have_one_copy or session.volume.is_served
        if session.has_read_stale_data() or (session.error and not may_fail):
            raise Failure(session.error)


def play(random: Random, load: Load, fault: Fault, requests: list[Request]) -> None:
    moving = [request.moves for request in requests if request.moves]
    operators = [box for box in BOXES if box != fault.box]
    events = [Event(random.uniform(0, SPREAD_S), it.command, partial(ask, it, random.choice(operators))) for it in requests]
    events.append(Event(random.uniform(1, SPREAD_S + 2), str(fault), partial(suffer, fault, load, moving)))
    say(f"    in use: {', '.join(f'{volume.name} on {volume.user} of {volume.copies}' for volume in VOLUMES)}")
    for event in sorted(events, key=lambda event: event.delay_s):
        say(f"    after {event.delay_s:.1f} s: {event.text}")
    at_once(Event.happen, events)
    for request in requests:
        if request.captures and fault.destroys_copies() and not succeeds(operators[0], f"[ -e {request.captures[1]} ]"):
            request.is_accepted = False
            tally["new snapshots lost or refused"] += 1

    await_health(requests, OK_OR_RESULT)
    load.stop()

    await_health([], OK_OR_RESULT)
    at_once(copies.check_volume, VOLUMES)
    judge(load.sessions, fault, moving)
    for request in requests:
        if request.captures and request.is_accepted:
            is_taken = copies.check_snapshot(*request.captures, request.counts_before)
            tally["snapshots checked" if is_taken else "snapshots failed"] += 1
        until("box1", request.cleanup)
    for volume in filter(listed.has_false_difference, VOLUMES):
        say(f"    a listed defect of DRBD: {volume} is said to differ")
        tally["listed false differences"] += 1
        listed.repair(volume, volume.user if volume.user in volume.copies else volume.copies[0])
    await_health([])
    keepsakes.check()


def prepare() -> None:
    """Each box gets a disk for the thick pool, and the volumes are created."""
    shell("box1", "echo 'blank size>=2G' >pools/main/claim && mkdir pools/thick && echo 'blank size<=2G' >pools/thick/claim")
    for box in BOXES:
        hardware.plug_blank(box, "thick")
        hardware.install_load(box)
    until("box1", "[ $(ls -d nodes/*/pools/thick | wc -l) = 3 ]")

    for volume in VOLUMES:
        spec = "size=24M filesystem=ext4" if volume.mount else "size=12M"
        shell("box1", f"mkdir {volume} && echo {spec} pool={volume.pool} >{volume}/spec")
    shell("box1", f"holdfast wait --synced --timeout 600 {' '.join(volume.name for volume in VOLUMES)}")
    at_once(Volume.look, VOLUMES)
    at_once(create_file, [volume for volume in VOLUMES if volume.mount])
    shell("box1", f"echo mount={SERVICE.mount} units=chaos.service >{SERVICE}/serve && holdfast wait --timeout 300 {SERVICE.name}")
    await_health([])
    at_once(Volume.look, VOLUMES)


def create_file(volume: Volume) -> None:
    box, mount = volume.copies[0], volume.mount
    until(box, f"holdfast wait --primary --timeout 20 {volume.name}")
    shell(box, f"mount --mkdir {volume}/device {mount} && truncate -s 12M {mount}/blocks && umount {mount}")
    until(box, f"grep ^9 nodes/{box}/drbd || echo secondary >{volume}/on/{box}/role; grep -x -e - {volume}/used-by")


def catch_planted_fault(random: Random) -> None:
    """The same checks must fail after a copy that nobody reads has dropped writes."""
    volume, load = BY_HAND[0], Load()
    listed.forget_evidence()
    load.use(volume, volume.copies[0])
    try:
        play(random, load, DroppedWrites(f"{volume.name}.0", volume.copies[1], "", 3), [])
    except copies.LostBlocks as caught:
        say(f"the planted fault was caught: {caught}")
    else:
        raise Failure("the planted fault was not caught")


def main() -> None:
    seed, first, count = (int(os.environ[name]) for name in ("SEED", "FROM", "ROUNDS"))
    kinds = os.environ.get("FAULTS", "").split() or list(faults.KINDS)
    if unknown := set(kinds) - set(faults.KINDS):
        raise Failure(f"FAULTS has {unknown}: choose among {faults.KINDS}")

    prepare()
    for number in range(first, first + count):
        say(f"round {number} of seed {seed}, led by {shell('box1', 'cat leader')}")
        random = Random(f"{seed}/{number}")
        fault = Fault.draw(random, kinds)
        keepsakes.renew(random, VOLUMES, number)
        load = start(random)
        play(random, load, fault, routine.draw(random, VOLUMES, fault.destroys_copies()))
        tally.update(["rounds", fault.kind])
        tally["blocks"] = sum(sum(volume.checked) for volume in VOLUMES)
        say(f"    passed, with {tally['blocks']} blocks so far")
    catch_planted_fault(Random(seed))


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        say(f"FAILED: {failure}")
        sys.exit(1)
    finally:
        say(", ".join(f"{name}: {count}" for name, count in sorted(tally.items())))

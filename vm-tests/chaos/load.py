"""The volumes and their users. The host counts the acknowledged blocks, so no fault of a box can lose that count."""

import subprocess
import threading
import time
from dataclasses import dataclass, field

import blocks
from lab import BOXES, GENERATION, LAB, PATIENCE_S, Failure, shell, succeeds, until

BUSY_S = 0.1
IDLE_S = 17
# The service's unit has this directory while it runs.
UNIT_RUNS = "/run/chaos"


@dataclass
class Volume:
    name: str
    pause_s: float
    mount: str | None = None
    is_served: bool = False
    pool: str = "main"
    # For each lane: the acknowledged blocks, and how many of them have been found on the copies.
    counts: list[int] = field(default_factory=lambda: [0] * blocks.LANES)
    checked: list[int] = field(default_factory=lambda: [0] * blocks.LANES)
    # As they were when the round began.
    copies: list[str] = field(default_factory=list)
    size_bytes: int = 0
    user: str = ""

    def __str__(self) -> str:
        return f"volumes/{self.name}"

    def look(self) -> None:
        found = shell("box1", f"cd {self}; cat size used-by; grep -lx replica on/*/kind").split()
        self.size_bytes = int(found[0].removesuffix("M")) << 20
        self.user = found[1]
        self.copies = [path.split("/")[1] for path in found[2:]]


class Session:
    """One run of blocks.py. It closes and unmounts the volume when it is stopped or gets an error."""

    def __init__(self, volume: Volume, box: str) -> None:
        self.volume, self.box = volume, box
        self.lane = BOXES.index(box)
        path = f"{volume.mount}/blocks" if volume.mount else f"/dev/holdfast/{volume.name}"
        limit = volume.checked[self.lane] + blocks.WINDOW
        words = [path, volume.name, self.lane, volume.pause_s, limit, *volume.counts]
        command = f"python3 -IS /var/tmp/blocks.py {' '.join(map(str, words))}"
        if volume.mount and not volume.is_served:
            mount = f"mount --mkdir -t ext4 /dev/holdfast/{volume.name} {volume.mount}"
            command = f"{mount} || exit; {command}; code=$?; umount {volume.mount}; exit $code"

        pipe = subprocess.PIPE
        self.process = subprocess.Popen([LAB, "sh", box, command], stdin=pipe, stdout=pipe, stderr=pipe, text=True)
        self.error = ""
        self.has_written = threading.Event()
        self.counter = threading.Thread(target=self.count, daemon=True)
        self.counter.start()

    def count(self) -> None:
        assert self.process.stdout and self.process.stderr
        for line in self.process.stdout:
            self.volume.counts[self.lane] = int(line) + 1
            self.has_written.set()
        said = self.process.stderr.read().strip()
        if self.process.wait() != 0:
            self.error = f"{self.volume} on {self.box}: {said or f'exit code {self.process.returncode}'}"

    def is_running(self) -> bool:
        return self.counter.is_alive()

    def has_read_stale_data(self) -> bool:
        return self.process.returncode == blocks.EXIT_LOST

    def await_write(self) -> None:
        deadline = time.monotonic() + PATIENCE_S
        while not self.has_written.wait(0.2):
            if not self.is_running() or time.monotonic() > deadline:
                raise Failure(self.error or f"{self.volume} on {self.box}: no write is acknowledged")

    def close(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()

    def stop(self) -> None:
        self.close()
        self.counter.join(PATIENCE_S)
        if self.is_running():
            raise Failure(f"{self.volume} on {self.box}: a request hangs")


class Load:
    """All sessions of one round."""

    def __init__(self) -> None:
        self.sessions: list[Session] = []
        self.followers: list[threading.Thread] = []
        self.is_over = threading.Event()

    def use(self, volume: Volume, box: str) -> Session:
        """Uses the volume on a box, by the commands of docs/recovery.md."""
        if GENERATION == 8 and volume.user not in ("-", box):
            until(box, f"echo secondary >{volume}/on/{volume.user}/role")
        until(box, f"holdfast wait --primary --timeout 20 {volume.name}")
        volume.user = box

        session = Session(volume, box)
        self.sessions.append(session)
        session.await_write()
        return session

    def follow(self, service: Volume) -> None:
        """Writes wherever the service runs. Two boxes that ran it at once would both write."""
        for box in BOXES:
            self.followers.append(threading.Thread(target=self.write_while_serving, args=(service, box), daemon=True))
            self.followers[-1].start()

    def write_while_serving(self, service: Volume, box: str) -> None:
        # `read` from a silent pipe pauses without starting a program.
        waiting = f"until [ -d {UNIT_RUNS} ]; do [ $SECONDS -lt 4 ] || exit 1; read -t 0.5 <&3; done 3<> <(:)"
        while not self.is_over.wait(0.2):
            if succeeds(box, waiting) and not self.is_over.is_set():
                session = Session(service, box)
                self.sessions.append(session)
                while session.is_running() and not self.is_over.wait(0.2):
                    pass

    def await_service(self, service: Volume, boxes: list[str]) -> None:
        """Until one of these boxes has written to it since this round began."""
        lanes = [BOXES.index(box) for box in boxes]
        deadline = time.monotonic() + PATIENCE_S
        while all(service.counts[lane] == service.checked[lane] for lane in lanes):
            if time.monotonic() > deadline:
                raise Failure(f"{service} is not served on {' or '.join(boxes)}")
            time.sleep(0.2)

    def stop(self) -> None:
        self.is_over.set()
        for follower in self.followers:
            follower.join()
        for session in self.sessions:
            session.close()
        for session in self.sessions:
            session.stop()

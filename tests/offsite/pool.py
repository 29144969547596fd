#!/usr/bin/python3
"""A pool of plain files for a sandbox. `watch TREE` gives each new snapshot its file; otherwise it is lvm or thin_delta.

If /changes exists, snapshots are hard links and that file has the offset and length of each change, so that a benchmark does not measure this script.
"""

import contextlib
import glob
import itertools
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

LVS = Path("/lvs")
CHANGES = Path("/changes")
CHUNK = 64 << 10


def take(link: Path) -> None:
    """Copies the volume's device. Noise stands for DRBD's metadata behind the data."""
    path = link.readlink()
    device = (link.parents[4] / "devices" / link.parent.name / "device").readlink()
    length = int((link.parent / "length").read_text())
    file = LVS / str(time.monotonic_ns() // 1000 % 2**32)
    if CHANGES.exists():
        file.hardlink_to(device)
    else:
        subprocess.run(["cp", "--sparse=always", device, file], check=True)
        with file.open("r+b") as copy:
            copy.seek(length)
            copy.write(os.urandom(100_000))
    path.symlink_to(file)


def watch(tree: str) -> None:
    """Runs until it is killed. A snapshot may vanish at any moment."""
    while True:
        for link in glob.glob(f"{tree}/volumes/*/snapshots/*/devices/*/device"):
            with contextlib.suppress(OSError, ValueError):
                if not os.path.exists(link):
                    take(Path(link))
        time.sleep(0.2)


def report() -> None:
    """Prints the snapshots as `lvm fullreport` does. Their files are named by their thin_id."""
    links = list(Path("/nonexistent/holdfast-main").iterdir())
    group = {f"vg_{key}": "0" for key in ("tags", "size", "free", "extent_size", "missing_pv_count")} | {"vg_name": "holdfast-main"}
    lvs = [{f"lv_{key}": "0" for key in ("size", "tags", "active", "device_open")} | {"lv_name": link.name} for link in links]
    segments = [{"lv_name": link.name, "thin_id": link.readlink().name} for link in links]
    print(json.dumps({"report": [{"vg": [group], "pv": [], "lv": lvs, "seg": segments}]}))


def differences(old: str, new: str) -> Iterator[str | None]:
    """thin_delta's word for each chunk. Zeroes count as unallocated."""
    with open(os.devnull if old == new else LVS / old, "rb") as before, open(LVS / new, "rb") as after:
        while chunk := after.read(CHUNK):
            data = chunk.rstrip(b"\0")
            yield None if data == before.read(CHUNK).rstrip(b"\0") else "different" if data else "left_only"


def delta(old: str, new: str) -> None:
    """Prints ranges in sectors."""
    print('<superblock data_block_size="1">')
    if CHANGES.exists():
        for offset, length in map(str.split, CHANGES.read_text().splitlines()):
            print(f'<different begin="{int(offset) // 512}" length="{int(length) // 512}"/>')
    else:
        begin = 0
        for word, chunks in itertools.groupby(differences(old, new)):
            sectors = len(list(chunks)) * CHUNK // 512
            if word:
                print(f'<{word} begin="{begin}" length="{sectors}"/>')
            begin += sectors
    print("</superblock>")


match sys.argv[1:]:
    case ["watch", tree]:
        watch(tree)
    case ["lvmconfig", *_]:
        print("global_filter=\nfilter=")
    case ["fullreport", *_]:
        report()
    case ["-m", "--snap1", old, "--snap2", new, _]:
        delta(old, new)

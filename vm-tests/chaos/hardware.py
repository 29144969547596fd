"""The boxes' disks and machines, and their replacement with the commands of the manual."""

import re
from itertools import count
from pathlib import Path

from lab import BOXES, lab, say, shell, until

# The pools claim new disks by these sizes.
DISK_SIZES = {"main": "4G", "thick": "1G"}
# The service's unit. Its directory exists while it runs.
UNIT = "[Service]\nExecStart=sleep infinity\nRuntimeDirectory=chaos\n"

serials = {(box, "main"): f"{box}-d1" for box in BOXES}
new_serials = (f"new{number}" for number in count(1))


def plug_blank(box: str, pool: str) -> None:
    serials[box, pool] = next(new_serials)
    lab("add-disk", box, DISK_SIZES[pool], "--serial", serials[box, pool])


def install_load(box: str) -> None:
    files = {"/var/tmp/blocks.py": Path(__file__).with_name("blocks.py").read_text(), "/etc/systemd/system/chaos.service": UNIT}
    for path, text in files.items():
        lab("sh", box, f"cat >{path} && systemctl daemon-reload && sync", stdin=text.encode())


def release(box: str, serial: str) -> set[str]:
    """docs/recovery.md: runs the command that `health` advises for the dead disk. Returns the losses that it names."""
    advice = f"grep -F '({serial},' health | grep -oE 'echo none (lose=[^ ]+ )?> nodes/{box}/disks/[a-z]+/pool'"
    until(box, f'command=$({advice}) && echo "$command" >/run/released && (set -f; eval "$command")')
    command = shell(box, "cat /run/released")
    say(f"    {command}")
    return set(re.findall(r"[^ ,]+", "".join(re.findall(r"lose=(\S+)", command))))


def replace_box(box: str) -> None:
    """docs/boxes.md: removes the dead box, and joins a new machine under its name."""
    other = next(it for it in BOXES if it != box)
    until(other, f"[ ! -e nodes/{box} ] || rmdir nodes/{box}")

    lab("replace", box)
    lab("power-on", box)
    for pool in DISK_SIZES:
        plug_blank(box, pool)
    install_load(box)

    until(other, f"[ ! -e nodes/{box} ] && grep . token")
    lab("sh", box, f"holdfast join {shell(other, 'cat token')} --address 10.77.0.{BOXES.index(box) + 1}")
    lab("sh", box, "systemctl enable --now holdfast && sync")

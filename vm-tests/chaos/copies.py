"""Checks what the backing LVs hold. The host reads their images, without DRBD or holdfast."""

import subprocess
import tempfile

import blocks
from lab import BOXES, Failure, at_once, lab, shell
from load import Volume


class LostBlocks(Failure):
    """What a box has stored lacks an acknowledged block."""

    def __init__(self, what: str, box: str, missing: list[tuple[int, int]]) -> None:
        super().__init__(f"{what} on {box} lacks {len(missing)} acknowledged blocks: (lane, number) {missing[:5]}")
        self.box, self.missing = box, missing
        self.writers = {BOXES[lane] for lane, _ in missing}


def read(box: str, device: str, size_bytes: int) -> bytes:
    return lab("sh", box, f"dd if={device} bs=1M count={size_bytes >> 20} iflag=direct status=none")


def area_in_file_system(image: bytes, where: str) -> bytes:
    """The file `blocks` of an ext4 image, after its journal is replayed. Raises Failure if the image is damaged."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(image)
        file.flush()
        subprocess.run(["e2fsck", "-p", "-E", "journal_only", file.name], capture_output=True)
        checked = subprocess.run(["e2fsck", "-fn", file.name], capture_output=True, text=True)
        if checked.returncode != 0:
            raise Failure(f"{where} has a damaged file system: {checked.stdout}")
        return subprocess.run(["debugfs", "-R", "cat blocks", file.name], capture_output=True, check=True).stdout


def require(image: bytes, volume: Volume, counts: list[int], what: str, box: str) -> None:
    """The image has the first `counts` blocks of each lane, as far as later ones cannot have replaced them."""
    area = area_in_file_system(image, f"{what} on {box}") if volume.mount else image
    expected = [range(blocks.window(now).start, count) for now, count in zip(volume.counts, counts)]
    if missing := blocks.lost(area, volume.name, expected):
        raise LostBlocks(what, box, missing)


def check_volume(volume: Volume) -> None:
    """All copies have all acknowledged blocks, and are identical. Nobody may write meanwhile."""
    volume.look()
    if len(volume.copies) < 2:
        raise Failure(f"{volume} has only the copies {volume.copies}")

    if volume.is_served:
        shell(volume.user, f"fsfreeze -f {volume.mount}")
    images = at_once(lambda box: read(box, f"/dev/holdfast-{volume.pool}/{volume.name}.0", volume.size_bytes), volume.copies)
    if volume.is_served:
        shell(volume.user, f"fsfreeze -u {volume.mount}")

    for box, image in zip(volume.copies, images):
        require(image, volume, volume.counts, f"the LV of {volume}", box)
    for start in range(0, volume.size_bytes, blocks.BLOCK_BYTES):
        found = [image[start : start + blocks.BLOCK_BYTES] for image in images]
        if len(set(found)) > 1:
            raise Failure(f"the LVs of {volume} on {volume.copies} differ at byte {start}: {[block[:32] for block in found]}")
    volume.checked = list(volume.counts)


def check_snapshot(volume: Volume, path: str, counts: list[int]) -> bool:
    """Each of its copies has what was acknowledged before the request. False if it has failed, as a fault permits."""
    state, length, *boxes = shell("box1", f"cd {path}; cut -d ' ' -f 1 state; cat length on").split()
    if state != "ready":
        return False
    for box in boxes:
        require(read(box, f"/cluster/{path}/device", int(length)), volume, counts, path, box)
    return True

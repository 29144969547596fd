"""Numbered blocks, and the program that writes and reads them in a box.

A volume has one lane for each box, so that two boxes that both believe they may write cannot hide each other's blocks.
Block N of a lane is in slot N modulo SLOTS.

blocks.py PATH VOLUME LANE PAUSE_S LIMIT COUNT...
    Reads the blocks that were acknowledged, of which COUNT... has the number for each lane. Then writes synced blocks
    to LANE, below number LIMIT, and prints each number. Meanwhile it reads earlier blocks. It ends with its input.
"""

import _thread
import itertools
import mmap
import os
import select
import sys
import time
from collections.abc import Iterator

BLOCK_BYTES = 4096
LANES = 3
SLOTS = 1024
AREA_BYTES = LANES * SLOTS * BLOCK_BYTES
# The remaining slots may hold newer blocks, whose acknowledgements a power cut has kept from the host.
WINDOW = SLOTS - 64
EXIT_LOST = 3
# After a request, the pause is at least this multiple of its duration, up to the limit.
REST_FACTOR = 2
REST_MAX_S = 1


def content(volume: str, lane: int, number: int) -> bytes:
    return b"%16s %d %12d\n" % (volume.encode(), lane, number) * (BLOCK_BYTES // 32)


def offset(lane: int, number: int) -> int:
    return (lane * SLOTS + number % SLOTS) * BLOCK_BYTES


def window(count: int) -> range:
    """The blocks that cannot have been overwritten, in a lane with `count` acknowledged ones."""
    return range(max(0, count - WINDOW), count)


def lost(area: bytes, volume: str, expected: list[range]) -> list[tuple[int, int]]:
    """The lane and number of each expected block that `area` lacks."""
    return [
        (lane, number)
        for lane, numbers in enumerate(expected)
        for number in numbers
        if not area.startswith(content(volume, lane, number), offset(lane, number))
    ]


def read(target: int, start: int, length: int) -> bytes:
    with mmap.mmap(-1, length) as aligned:
        os.preadv(target, [aligned], start)
        return aligned[:]


def end(code: int, reason: object) -> None:
    print(reason, file=sys.stderr, flush=True)
    os._exit(code)


def turns(pause_s: float) -> Iterator[int]:
    """Counts until the input ends. Slow requests lengthen the pause, or a slow host would have no time left to heal."""
    for turn in itertools.count():
        began = time.monotonic()
        yield turn
        rest_s = min(REST_FACTOR * (time.monotonic() - began), REST_MAX_S)
        if select.select([0], [], [], max(pause_s, rest_s))[0]:
            return


def keep_reading(target: int, volume: str, counts: list[int], pause_s: float) -> None:
    for turn in turns(pause_s):
        lane = turn % LANES
        numbers = window(counts[lane])
        if not numbers:
            continue

        number = numbers[-1 - turn * 37 % len(numbers)]
        try:
            found = read(target, offset(lane, number), BLOCK_BYTES)
        except OSError as error:
            end(1, f"read: {error}")
        if found != content(volume, lane, number) and number in window(counts[lane]):
            end(EXIT_LOST, f"read {found[:31]!r} instead of block {number} of lane {lane}")


def use(path: str, volume: str, lane: int, pause_s: float, limit: int, counts: list[int]) -> None:
    target = os.open(path, os.O_RDWR | os.O_DIRECT | os.O_SYNC)
    if missing := lost(read(target, 0, AREA_BYTES), volume, [window(count) for count in counts]):
        end(EXIT_LOST, f"{len(missing)} blocks are lost, first {missing[0]}")
    _thread.start_new_thread(keep_reading, (target, volume, counts, pause_s))

    aligned = mmap.mmap(-1, BLOCK_BYTES)
    for _ in turns(pause_s):
        number = counts[lane]
        if number < limit:
            aligned[:] = content(volume, lane, number)
            if os.pwrite(target, aligned, offset(lane, number)) != BLOCK_BYTES:
                end(1, "short write")
            counts[lane] += 1
            os.write(1, b"%d\n" % number)


if __name__ == "__main__":
    _, path, volume, lane, pause_s, limit, *counts = sys.argv
    try:
        use(path, volume, int(lane), float(pause_s), int(limit), [int(count) for count in counts])
    except OSError as error:
        end(1, error)

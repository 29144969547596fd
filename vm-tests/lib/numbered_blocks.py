"""Numbered blocks on a device or in a file, bypassing the page cache.

write PATH NAME   locks PATH and writes synced blocks until NAME.stop exists or a write fails.
                  NAME.acked gets a line for each block, with the seconds that it took.
check PATH NAME   reads all acknowledged blocks back. More pairs may follow.
"""

import fcntl
import mmap
import os
import stat
import sys
import time

BLOCK_BYTES = 4096
PACE_S = 0.5


def content(number):
    return b"%15d\n" % number * (BLOCK_BYTES // 16)


def write(path, name):
    target = os.open(path, os.O_RDWR | os.O_DIRECT | os.O_DSYNC)
    if stat.S_ISREG(os.fstat(target).st_mode):
        # Linux fails the writes of a process that has lost its NFS lock.
        fcntl.lockf(target, fcntl.LOCK_EX)
    aligned = mmap.mmap(-1, BLOCK_BYTES)
    number = 0
    with open(f"{name}.acked", "w", buffering=1) as acked:
        while not os.path.exists(f"{name}.stop"):
            aligned[:] = content(number)
            begin = time.monotonic()
            if os.pwrite(target, aligned, number * BLOCK_BYTES) != BLOCK_BYTES:
                sys.exit(f"block {number}: short write")
            acked.write(f"{time.monotonic() - begin:.1f}\n")
            number += 1
            time.sleep(PACE_S)


def check(path, name):
    with open(f"{name}.acked") as acked:
        seconds = [float(line) for line in acked]
    if not seconds:
        sys.exit(f"{path}: nothing was acknowledged")
    aligned = mmap.mmap(-1, len(seconds) * BLOCK_BYTES)
    os.preadv(os.open(path, os.O_RDONLY | os.O_DIRECT), [aligned], 0)
    lost = [n for n in range(len(seconds)) if aligned.read(BLOCK_BYTES) != content(n)]
    if lost:
        sys.exit(f"{path}: {len(lost)} of {len(seconds)} blocks are lost, first {lost[0]}")
    pauses = [pause for pause in seconds if pause >= 3]
    print(f"{os.path.basename(name)}: all {len(seconds)} blocks; pauses so far, in s: {pauses}")


if __name__ == "__main__":
    for pair in zip(sys.argv[2::2], sys.argv[3::2]):
        {"write": write, "check": check}[sys.argv[1]](*pair)

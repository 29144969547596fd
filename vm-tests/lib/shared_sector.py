"""Two boxes share a device: `shared_sector.py write|read DEVICE`.

The writer counts in the second block, and broadcasts each acknowledged number. The reader then reads that block at once.
Both log one line for each request: milliseconds, and `wrote NUMBER`, `read`, `stale` or `failed`.
"""

import mmap
import os
import select
import socket
import sys
import time

BLOCK = 4096
PORT = 4001
BROADCAST = "10.77.0.255"
PACE_SECONDS = 0.01


def log(*words: object) -> None:
    print(time.monotonic_ns() // 1_000_000, *words, flush=True)


def read_number(device: int, block: mmap.mmap) -> int:
    os.preadv(device, [block], BLOCK)
    return int.from_bytes(block[:8], "little")


def write(device: int, block: mmap.mmap, link: socket.socket) -> None:
    link.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    number = read_number(device, block)
    log("found", number)

    while True:
        number += 1
        block[:8] = number.to_bytes(8, "little")
        os.pwritev(device, [block], BLOCK)
        link.sendto(block[:8], (BROADCAST, PORT))
        log("wrote", number)
        time.sleep(PACE_SECONDS)


def read(device: int, block: mmap.mmap, link: socket.socket) -> None:
    link.bind(("", PORT))

    while True:
        newest = link.recv(8)
        while select.select([link], [], [], 0)[0]:
            newest = link.recv(8)
        log("read" if read_number(device, block) >= int.from_bytes(newest, "little") else "stale")


def main() -> None:
    act = {"write": write, "read": read}[sys.argv[1]]
    try:
        device = os.open(sys.argv[2], os.O_RDWR | os.O_DIRECT)
        act(device, mmap.mmap(-1, BLOCK), socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
    except OSError as error:
        log("failed", error)


main()

"""Logs what guest.s sends over UDP, one line for each byte: milliseconds, box, and `wrote`, `stale`, `failed` or `repeated`.

A number that is acknowledged twice was lost the first time, or two guests run.
"""

import socket
import time

PORT = 4000
NUMBERS = 128
WORDS = {0x80: "stale", 0x81: "failed"}


def main() -> None:
    listener = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    listener.bind(("", PORT))
    last = 0

    while True:
        data, (address, _) = listener.recvfrom(256)
        for byte in data:
            word = WORDS.get(byte)
            if word is None:
                word = "wrote" if 0 < (byte - last) % NUMBERS < NUMBERS // 2 else "repeated"
                last = byte
            print(time.monotonic_ns() // 1_000_000, f"box{address.rsplit('.', 1)[1]}", word, flush=True)


main()

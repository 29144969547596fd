"""The client of bench/failover.sh: `failover_client.py BOX ADDRESS...`.

Asks each address for a synced write once a second, and ten times a second while there is no answer. It uses UDP, because the back-off
of TCP would round a pause up to the next power of two. Prints a line when all have answered, and another when BOX has for all.
"""

import select
import socket
import sys
import time

PORT = 5000
PACE_S = 1
RETRY_S = 0.1

successor = sys.argv[1].encode()
due = dict.fromkeys(sys.argv[2:], 0)
silent = set(due)
link = socket.socket(type=socket.SOCK_DGRAM)
# Requests for a dead box wait in this buffer for ARP. 32 is SO_SNDBUFFORCE.
link.setsockopt(socket.SOL_SOCKET, 32, 16 << 20)
while due:
    for address, when in due.items():
        if when <= time.monotonic():
            link.sendto(b"write\n", (address, PORT))
            due[address] = time.monotonic() + RETRY_S
    if select.select([link], [], [], max(0, min(due.values()) - time.monotonic()))[0]:
        box, (address, _) = link.recvfrom(64)
        if silent == {address}:
            print("writing", flush=True)
        silent.discard(address)
        if box == successor:
            due.pop(address, None)
        elif address in due:
            due[address] = time.monotonic() + PACE_S
print("failed over", flush=True)

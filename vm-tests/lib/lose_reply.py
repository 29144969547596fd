#!/usr/bin/python3
"""Stands in for virt-ssh-helper, and ends the connection in place of a migration's last reply.

The framing and the numbers are those of libvirt's src/rpc/virnetprotocol.x and src/remote/remote_protocol.x.
"""

import struct
import subprocess
import sys

FINISH3_PARAMS = 306
HEADER = struct.Struct(">4I")

with subprocess.Popen(["/usr/bin/virt-ssh-helper", *sys.argv[1:]], stdout=subprocess.PIPE) as helper:
    assert helper.stdout
    while header := helper.stdout.read(HEADER.size):
        length, _program, _version, procedure = HEADER.unpack(header)
        if procedure == FINISH3_PARAMS:
            break

        sys.stdout.buffer.write(header + helper.stdout.read(length - HEADER.size))
        sys.stdout.buffer.flush()
    helper.kill()

#!/usr/bin/env python3
"""Boots what image.sh made, with the release's own kernel and initramfs, and runs commands in it.

  box.py start DIR NAME [DISK...]    DIR/NAME.img as vda, the files DISK as vdb and so on, `-` for an empty slot; returns when it answers
  box.py sh DIR NAME COMMAND         a root shell's answer, and its exit status (TIMEOUT=seconds, 180)
  box.py reboot DIR NAME             `reboot` there; returns when the next boot answers
  box.py plug DIR NAME SLOT DISK     puts the file DISK into slot 1 to 4
  box.py pull DIR NAME SLOT          takes it out
  box.py off DIR NAME                pulls the plug
INITRD names another initramfs. The console is in DIR/NAME.console. Boxes of one DIR share a network on loopback.
"""
import json
import os
import signal
import socket
import subprocess
import sys
import time
import zlib

# src/machine.rs explains these arguments and the CPU model.
KERNEL = ("root=/dev/vda console=ttyS0 mitigations=off random.trust_cpu=on cryptomgr.notests nokaslr audit=0 "
          "norandmaps init_on_alloc=0 randomize_kstack_offset=0 tsc=reliable no_timer_check")


def start(d, name, *disks):
    at = f"{d}/{name}"
    network = 20000 + zlib.crc32(d.encode()) % 10000
    number = zlib.crc32(name.encode()) % 65536
    cmd = ["qemu-system-x86_64", "-accel", "tcg,thread=multi,tb-size=256", "-machine", "q35", "-cpu", "qemu64,+rdrand", "-m", "768",
           "-nodefaults", "-display", "none", "-kernel", f"{d}/vmlinuz", "-initrd", os.environ.get("INITRD", f"{d}/initrd.img"),
           "-append", KERNEL, "-chardev", f"file,id=console,path={at}.console,append=on", "-serial", "chardev:console",
           "-chardev", f"socket,id=shell,path={at}.shell,server=on,wait=off", "-serial", "chardev:shell",
           "-qmp", f"unix:{at}.qmp,server=on,wait=off",
           "-netdev", f"socket,id=net,mcast=230.0.0.1:{network},localaddr=127.0.0.1",
           "-device", f"virtio-net-pci,netdev=net,addr=0x10,mac=52:54:00:00:{number >> 8:02x}:{number % 256:02x}",
           "-blockdev", f"driver=raw,node-name=root,file.driver=file,file.filename={at}.img",
           "-device", "virtio-blk-pci,drive=root,addr=0x2"]
    for slot in range(1, 5):
        cmd += ["-device", f"pcie-root-port,id=slot{slot},chassis={slot},addr={slot + 2:#x}"]
    for slot, disk in enumerate(disks, 1):
        if disk != "-":
            cmd += ["-blockdev", json.dumps(node(slot, disk)), "-device", json.dumps(device(slot, disk))]
    with open(f"{at}.qemu", "w") as log:
        child = subprocess.Popen(cmd, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
    with open(f"{at}.pid", "w") as file:
        file.write(str(child.pid))
    sh(d, name, "true", 600)


def node(slot, disk):
    return {"driver": "raw", "node-name": f"disk{slot}", "file": {"driver": "file", "filename": disk}}


def device(slot, disk):
    return {"driver": "virtio-blk-pci", "id": f"disk{slot}", "drive": f"disk{slot}", "bus": f"slot{slot}",
            "serial": os.path.basename(disk)}


def connect(path):
    s = socket.socket(socket.AF_UNIX)
    s.connect(path)
    return s


def sh(d, name, command, timeout=None):
    """Runs it, gives (exit status, output). Asks until somebody answers, so it can be used at any time of a boot."""
    until = time.time() + (timeout or float(os.environ.get("TIMEOUT", 180)))
    s = None
    while True:
        try:
            s = s or connect(f"{d}/{name}.shell")
            mark = f"@{time.time_ns()}"
            # No quotes: a booting box may get only a part of the line, and its shell would wait for the closing one.
            s.sendall(f"\necho {mark}\n".encode())
            if read(s, mark + "\n", min(until, time.time() + 4)) is not None:
                break
        except OSError:
            s = None
            time.sleep(0.5)
        if time.time() > until:
            sys.exit(f"{name} does not answer: see {d}/{name}.console")
    if command is None:
        return 0, ""
    s.sendall(f"{{ {command}\n}} </dev/null 2>&1 | cat; printf '%s %s\\n' {mark}= ${{PIPESTATUS[0]}}\n".encode())
    out = read(s, mark + "= ", until)
    if out is None:
        s.sendall(b"\x03")  # ends that shell, too; there is another a moment later
        return 124, f"no end of: {command}"
    return int(read(s, "\n", until + 5)), out


def read(s, mark, until):
    """What comes before the mark, or None."""
    data = b""
    while not data.endswith(mark.encode()):
        s.settimeout(max(0.1, until - time.time()))
        try:
            byte = s.recv(1)
        except TimeoutError:
            return None
        if not byte:
            raise OSError("closed")
        data += byte
    return data[:-len(mark)].decode(errors="replace")


def reboot(d, name):
    boot_id = "cat /proc/sys/kernel/random/boot_id"
    old = sh(d, name, boot_id)[1]
    sh(d, name, "systemctl --no-block reboot")
    until = time.time() + 900
    while time.time() < until:
        time.sleep(2)
        sh(d, name, None, 600)
        try:  # the boot before may have answered that, and end now
            code, new = sh(d, name, boot_id, 20)
        except SystemExit:
            continue
        if code == 0 and new != old:
            return
    sys.exit(f"{name} did not boot again")


def off(d, name):
    with open(f"{d}/{name}.pid") as file:
        pid = int(file.read())
    os.kill(pid, signal.SIGKILL)
    for _ in range(100):
        try:
            with open(f"/proc/{pid}/stat") as stat:
                if stat.read().rsplit(") ", 1)[1][0] == "Z":
                    return
        except OSError:
            return
        time.sleep(0.2)
    sys.exit(f"{name} is still on")


def plug(d, name, slot, disk):
    qmp(d, name, "blockdev-add", node(slot, disk))
    qmp(d, name, "device_add", device(slot, disk))


def pull(d, name, slot):
    qmp(d, name, "device_del", {"id": f"disk{slot}"})
    until = time.time() + 60
    while time.time() < until:  # the guest lets go of it first
        time.sleep(1)
        if "error" not in qmp(d, name, "blockdev-del", {"node-name": f"disk{slot}"}, may_fail=True):
            return
    sys.exit(f"{name} does not let go of the disk in slot {slot}")


def qmp(d, name, command, arguments, may_fail=False):
    s = connect(f"{d}/{name}.qmp").makefile("rw")
    s.readline()
    for order in {"execute": "qmp_capabilities"}, {"execute": command, "arguments": arguments}:
        s.write(json.dumps(order) + "\n")
        s.flush()
        while "event" in (answer := json.loads(s.readline())):
            pass
    if "error" in answer and not may_fail:
        sys.exit(f"{command}: {answer['error']['desc']}")
    return answer


WORDS = {word.__name__: word for word in (start, sh, reboot, plug, pull, off)}

if __name__ == "__main__":
    if len(sys.argv) < 4 or sys.argv[1] not in WORDS:
        sys.exit(__doc__)
    if not os.path.isdir(sys.argv[2]):
        sys.exit(f"there are no boxes in {sys.argv[2]}: make stock-up starts some")
    result = WORDS[sys.argv[1]](*sys.argv[2:])
    if sys.argv[1] == "sh":
        print(result[1], end="")
        sys.exit(result[0])

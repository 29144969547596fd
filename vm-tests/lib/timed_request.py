"""Times one job through LINSTOR's REST API: `timed_request.py HOST:PORT JOB NAME [ARGUMENT]` prints milliseconds.

The clock runs until the result is usable on this box, whenever the server answers. Copies are on box1 and box2.
"""

import http.client
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import cache

GROUP = "bench"
PLACEMENT = {"select_filter": {"node_name_list": ["box1", "box2"]}}
SIZE_KIB = 64 * 1024
FAR_KIB = 2 * 1024 * 1024
BLOCK = b"benchmark block\n" * 256
TIMEOUT_SECONDS = 1800


class Refused(Exception):
    """The server answered with an error."""


def call(method, path, body=None):
    """Returns the decoded answer."""
    connection = http.client.HTTPConnection(sys.argv[1], timeout=TIMEOUT_SECONDS)
    connection.request(method, f"/v1/{path}", None if body is None else json.dumps(body), {"Content-Type": "application/json"})
    response = connection.getresponse()
    answer = json.load(response)
    connection.close()
    # An error has the two highest bits set, and can come with status 200.
    errors = [entry["message"] for entry in answer if isinstance(entry, dict) and entry.get("ret_code", 0) >> 62 == -1]
    if errors or response.status >= 400:
        raise Refused(f"{method} {path}: {errors or answer}")
    return answer


def until(what, condition):
    """Waits until the condition holds. The pauses grow, because polling slows an emulated box."""
    begin = time.monotonic()
    while True:
        try:
            if condition():
                return
            cause = "timed out"
        except (OSError, Refused) as error:
            cause = error
        waited = time.monotonic() - begin
        if waited > TIMEOUT_SECONDS:
            sys.exit(f"waiting for {what}: {cause}")
        time.sleep(max(0.2, waited / 20))


@cache
def device(name):
    """The device node. Its link in /dev/drbd/by-res would depend on the udev rule of drbd-utils."""
    layers = call("GET", f"resource-definitions/{name}/volume-definitions/0")["layer_data"]
    return f"/dev/drbd{layers[0]['data']['minor_number']}"


def write_last_block(name, size_kib):
    """Writes synchronously. Fails if the device is smaller."""
    with open(device(name), "r+b", buffering=0) as file:
        written = os.pwrite(file.fileno(), BLOCK, size_kib * 1024 - len(BLOCK))
        os.fsync(file)
    return written == len(BLOCK)


def has_data(name):
    """Whether the device has the block that `create` wrote."""
    with open(device(name), "rb", buffering=0) as file:
        return os.pread(file.fileno(), len(BLOCK), SIZE_KIB * 1024 - len(BLOCK)) == BLOCK


def exists(name):
    """Whether the server lists the definition."""
    return bool(call("GET", f"resource-definitions?resource_definitions={name}"))


def disk_states(name):
    """DRBD's disk state on each box that has the volume."""
    resources = call("GET", f"view/resources?resources={name}")
    return [volume.get("state", {}).get("disk_state") for resource in resources for volume in resource.get("volumes", [])]


def until_usable(name, size_kib=SIZE_KIB):
    """Waits until both copies are up to date, and this box has written the last block."""
    until(f"two copies of {name}", lambda: disk_states(name).count("UpToDate") == 2)
    until(f"a write to {name}", lambda: write_last_block(name, size_kib))


def create_group(pool):
    """Creates the resource group that the other jobs use, unless it exists."""
    if all(group["name"] != GROUP for group in call("GET", "resource-groups")):
        call("POST", "resource-groups", {"name": GROUP, "select_filter": {"place_count": 2, "storage_pool_list": [pool]}})
        call("POST", f"resource-groups/{GROUP}/volume-groups", {})


def spawn(name):
    """Requests a volume. If the server gives up midway, as it may under load, this retries like Kubernetes."""
    try:
        call("POST", f"resource-groups/{GROUP}/spawn", {"resource_definition_name": name, "volume_sizes": [SIZE_KIB], **PLACEMENT})
    except Refused as error:
        if not exists(name):
            raise
        print(f"retrying after {error}", file=sys.stderr)
        until(f"the placement of {name}", lambda: call("POST", f"resource-definitions/{name}/autoplace", PLACEMENT))


def create(name):
    """Creates a volume with two copies."""
    spawn(name)
    until_usable(name)


def attach(name):
    """Makes the volume available on this box, which has no copy."""
    call("POST", f"resource-definitions/{name}/resources/{os.uname().nodename}/make-available", {"diskful": False})
    until(f"the data of {name}", lambda: has_data(name))
    until_usable(name)


def snapshot(name):
    """Takes a snapshot, and waits for the flag that CSI waits for."""
    path = f"resource-definitions/{name}/snapshots"
    call("POST", path, {"name": "first"})
    until(f"the snapshot of {name}", lambda: any("SUCCESSFUL" in entry.get("flags", []) for entry in call("GET", path)))


def delete_snapshot(name):
    """Deletes that snapshot, which would block the volume's deletion."""
    path = f"resource-definitions/{name}/snapshots"
    call("DELETE", f"{path}/first")
    until(f"the deletion of the snapshot of {name}", lambda: not call("GET", path))


def clone(name, new):
    """Clones the volume, and reads its data from the clone."""
    path = f"resource-definitions/{name}/clone"
    call("POST", path, {"name": new})
    until(f"the clone {new}", lambda: call("GET", f"{path}/{new}")["status"] == "COMPLETE")
    until(f"the data of {new}", lambda: has_data(new))
    until_usable(new)


def resize(name, size_kib=2 * SIZE_KIB):
    """Doubles the size."""
    call("PUT", f"resource-definitions/{name}/volume-definitions/0", {"size_kib": size_kib})
    until_usable(name, size_kib)


def resize_far(name):
    """Grows it beyond holdfast's headroom."""
    resize(name, FAR_KIB)


def pause(name):
    """Takes a snapshot under synchronous writes, and returns the seconds of the slowest."""
    longest = 0.0
    with open(device(name), "r+b", buffering=0) as file, ThreadPoolExecutor(1) as threads:
        taking = threads.submit(snapshot, name)
        while not taking.done():
            begin = time.monotonic()
            os.pwrite(file.fileno(), BLOCK, 0)
            os.fsync(file)
            longest = max(longest, time.monotonic() - begin)
            time.sleep(0.05)
        taking.result()
    return longest


def delete(name):
    """Deletes the volume, and waits until its name and device are gone. holdfast keeps the data in its trash."""
    node = device(name)
    until(f"the deletion of {name}", lambda: call("DELETE", f"resource-definitions/{name}"))
    until(f"{name} to disappear", lambda: not os.path.exists(node) and not exists(name))


def at_once(job, prefix, count):
    """Runs the job for that many numbered volumes in parallel, and returns their names."""
    names = [f"{prefix}-{number}" for number in range(int(count))]
    with ThreadPoolExecutor(len(names)) as threads:
        list(threads.map(job, names))
    return names


def create_many(prefix, count):
    """Requests the volumes at once. Only one thread polls."""
    for name in at_once(spawn, prefix, count):
        until_usable(name)


def main():
    """Runs the job that the arguments name."""
    jobs = (create_group, create, attach, snapshot, pause, delete_snapshot, clone, resize, resize_far, delete, create_many)
    job = {job.__name__: job for job in jobs}[sys.argv[2]]
    begin = time.monotonic()
    seconds = job(*sys.argv[3:]) or time.monotonic() - begin
    print(round(seconds * 1000))


if __name__ == "__main__":
    main()

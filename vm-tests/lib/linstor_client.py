"""Calls this box's REST API through python-linstor: `linstor_client.py create|activate|delete NAME`.

`create` makes a volume of 16 MiB with copies on box1 and box2, and prints its device on box1. `activate` prepares a live
migration to box2. Both follow Proxmox's plugin.
"""

import sys

import linstor


def check(replies):
    """Exits unless all replies are successes."""
    if not linstor.Linstor.all_api_responses_success(replies):
        sys.exit("\n".join(map(str, replies)))


def create(api, name):
    """Creates the volume, and prints the path that the API reports."""
    check(api.resource_dfn_create(name))
    check(api.resource_dfn_modify(name, {"DrbdOptions/Net/allow-two-primaries": "yes"}))
    check(api.volume_dfn_create(name, 16 * 1024))
    check(api.resource_create([linstor.ResourceData(box, name) for box in ("box1", "box2")]))
    check(api.resource_make_available("box1", name))
    [resource] = api.resource_list_raise(["box1"], [name]).resources
    print(resource.volumes[0].device_path)


def activate(api, name):
    """Lets box2 open the volume too."""
    check(api.resource_make_available("box2", name))


def delete(api, name):
    """Deletes the volume with all its copies."""
    check(api.resource_dfn_delete(name))


if __name__ == "__main__":
    with linstor.Linstor("linstor://localhost") as connection:
        {"create": create, "activate": activate, "delete": delete}[sys.argv[1]](connection, sys.argv[2])

"""python-linstor against the API at the URL in the first argument. The second is a box's tree."""

import sys
from pathlib import Path

import linstor

volume = Path(sys.argv[2]) / "volumes" / "db"


def ok(replies):
    assert replies and linstor.Linstor.all_api_responses_no_error(replies), replies


with linstor.Linstor(sys.argv[1]) as api:

    def resources():
        return {r.node_name: r for r in api.resource_list_raise(filter_by_resources=["db"]).resources}

    assert [node.connection_status for node in api.node_list_raise().nodes] == ["ONLINE"] * 3
    ok(api.resource_group_create("rg", place_count=2, storage_pool=["main"]))
    ok(api.volume_group_create("rg"))
    ok(api.resource_group_spawn("rg", "db", ["64M"]))
    assert api.resource_dfn_wait_synced("db", wait_interval=0.1, timeout=120)

    (third,) = (name for name, r in resources().items() if "TIE_BREAKER" in r.flags)
    ok(api.resource_create([linstor.ResourceData(third, "db", diskless=True)]))
    assert resources()[third].flags == ["DISKLESS", "DRBD_DISKLESS"]
    ok(api.resource_toggle_disk(third, "db", storage_pool="main"))
    assert api.resource_dfn_wait_synced("db", wait_interval=0.1, timeout=120)
    assert resources()[third].volumes[0].state.disk_state == "UpToDate"
    ok(api.resource_toggle_disk(third, "db", diskless=True))

    ok(api.volume_dfn_modify("db", 0, size=128 << 10))
    assert api.resource_dfn_list_raise().resource_definitions[0].volume_definitions[0].size == 128 << 10
    assert (volume / "size").read_text() == "128M\n"
    assert (volume / "on" / third / "kind").read_text() == "client\n"

    ok(api.snapshot_create([], "db", "s"))
    assert [(s.name, s.flags) for s in api.snapshot_dfn_list_raise().snapshots] == [("s", ["SUCCESSFUL"])]
    assert api.resource_dfn_delete("db")[0].is_error(linstor.consts.FAIL_EXISTS_SNAPSHOT_DFN)
    ok(api.snapshot_delete("db", "s", delete_empty_resource_definition=True))

    ok(api.resource_dfn_clone("db", "copy", volume_sizes=["256M"]).messages)
    assert (volume.with_name("copy") / "size").read_text() == "256M\n"
    ok(api.resource_dfn_delete("copy"))

    ok(api.resource_dfn_truncate("db", delete_empty=True))
    ok(api.resource_group_delete("rg"))
    assert not resources()

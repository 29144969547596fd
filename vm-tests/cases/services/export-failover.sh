#!/bin/bash
# NFS, iSCSI and NVMe/TCP clients write through a power cut of the box that serves them. Nobody types a command.
# deadline: 900
. "$(dirname "$0")/../../lib/common.sh"
. "$(dirname "$0")/../../lib/exports.sh"
need_client

serve_exports 10.77.0. 24
start_clients
say "box2 loses power"
power_cut 2
remove_exports

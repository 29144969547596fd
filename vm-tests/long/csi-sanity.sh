#!/bin/bash
# Kubernetes' conformance tests for drivers, with linstor-csi in box1. CSI names a directory with the static programs linstor-csi and csi-sanity.
# deadline: 5400
. "$(dirname "$0")/../lib/common.sh"
[ -n "${CSI:-}" ] || skip "it needs linstor-csi and csi-sanity (CSI=DIR)"

must "$LAB" down
LAB_MEMORY=1024 must "$LAB" up 3 --thin
GENERATION=$(generation)
whole_store 3
tar -c -C "$CSI" linstor-csi csi-sanity | must box 1 "tar -xm -C /var/tmp"
# An emulated box takes seconds for each program.
must box 1 "echo 60s >/cluster/snapshot-pause && systemctl -q enable --now holdfast-api"
must box 1 "cat >/var/tmp/parameters" <<END
linstor.csi.linbit.com/storagePool: main
linstor.csi.linbit.com/placementCount: "2"
END

must box 1 "systemd-run -q -u csi -p Restart=on-failure -p RestartSec=5 /var/tmp/linstor-csi --node box1 \
    --csi-endpoint unix:///run/csi.sock --linstor-endpoint http://127.0.0.1:3370"
until_box 1 60 "[ -S /run/csi.sock ]"
must box 1 "cd /var/tmp; ./csi-sanity --csi.endpoint /run/csi.sock --csi.testvolumeparameters parameters --ginkgo.no-color \
    --csi.testvolumesize $((16 << 20)) --csi.testvolumeexpandsize $((32 << 20)) --ginkgo.timeout 80m"

say "the tests leave no volume"
until_box 1 120 "ls $V >/run/left && ! grep . /run/left"
must "$LAB" down

#!/bin/bash
# kubelet.sh N: run in box N, sets up containerd and a kubelet. The program and /etc/kubernetes/kubeconfig are there already.
set -euo pipefail
mkdir -p /etc/cni/net.d /lab/system/{containerd,kubelet} /var/lib/kubelet

cat >/etc/containerd/config.toml <<EOF
version = 2
root = "/lab/system/containerd" # /var is an overlay, which cannot hold another
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.k8s.io/pause:3.10"
cni.bin_dir = "/usr/lib/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options.SystemdCgroup = true
EOF

cat >/etc/cni/net.d/lab.conflist <<EOF
{"cniVersion": "0.4.0", "name": "lab", "plugins": [{"type": "ptp",
 "ipam": {"type": "host-local", "subnet": "10.88.$1.0/24", "dataDir": "/run/cni", "routes": [{"dst": "0.0.0.0/0"}]}}]}
EOF

cat >/etc/kubernetes/kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: systemd
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
resolvConf: ""
clusterDNS: [10.96.0.10] # there is none, and no pod needs it
makeIPTablesUtilChains: false
# Images cannot be pulled again.
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 50Mi}
# Measuring directories costs an emulated box too much.
localStorageCapacityIsolation: false
volumeStatsAggPeriod: -1s
crashLoopBackOff: {maxContainerRestartPeriod: 15s}
featureGates: {KubeletCrashLoopBackOffMax: true}
EOF

cat >/etc/systemd/system/kubelet.service <<EOF
[Unit]
After=containerd.service lab-net.service
Wants=containerd.service
[Service]
Environment=GOGC=400
EnvironmentFile=-/etc/kubernetes/environment
# Once for each boot. A box resumes from a saved state, in which containerd runs without its configuration.
ExecStartPre=sh -c 'mountpoint -q /var/lib/kubelet || { systemctl restart containerd && mount --bind /lab/system/kubelet /var/lib/kubelet; }'
# A power cut can leave an empty file there, with which containerd never removes the pod's old sandbox.
ExecStartPre=rm -rf /var/lib/cni/results
ExecStartPre=ip route replace 10.96.0.1 via 10.77.0.4
ExecStartPre=sysctl -q net.ipv4.ip_forward=1
ExecStart=/usr/local/bin/kubelet --config /etc/kubernetes/kubelet.yaml --kubeconfig /etc/kubernetes/kubeconfig \\
    --node-ip 10.77.0.$1 --housekeeping-interval 5m \$OPTIONS
Restart=always
[Install]
WantedBy=multi-user.target
EOF

systemctl -q enable kubelet
systemctl restart containerd

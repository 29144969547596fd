#!/bin/bash
# control-plane.sh WORK SOCKETS: a Kubernetes control plane with its files in WORK, in the place of the lab's spare box4. SOCKETS is the
# directory of the lab's switch. Run it in network and PID namespaces of its own, so that only the boxes reach it and it ends as a whole.
set -euo pipefail
cd "$1"

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=lab -addext subjectAltName=IP:10.96.0.1 -keyout key -out crt 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens
cat >kubeconfig <<EOF
apiVersion: v1
kind: Config
clusters: [{name: lab, cluster: {server: "https://10.96.0.1", certificate-authority-data: $(base64 -w 0 crt)}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: lab, context: {cluster: lab, user: admin, namespace: default}}]
current-context: lab
EOF

# The strictest default that a distribution may have.
cat >admission <<EOF
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration:
      apiVersion: pod-security.admission.config.k8s.io/v1
      kind: PodSecurityConfiguration
      defaults: {enforce: restricted, warn: restricted}
      exemptions: {namespaces: [kube-system]}
EOF

# The API server has its Service's address itself, so the boxes need no kube-proxy.
ip -batch - <<EOF
link set lo up
address add 10.96.0.1/32 dev lo
tuntap add lab mode tap
link set lab address 52:54:00:4d:00:04 up
address add 10.77.0.4/24 dev lab
EOF
for box in 1 2 3; do ip route add "10.88.$box.0/24" via "10.77.0.$box"; done
socat TUN,tun-name=lab,tun-type=tap,iff-no-pi "UNIX-SENDTO:$2/switch4,bind=$2/nic4,unlink-early" &

etcd --data-dir etcd --unsafe-no-fsync &>etcd.log &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --secure-port 443 --advertise-address 10.96.0.1 --endpoint-reconciler-type none \
    --tls-cert-file crt --tls-private-key-file key --token-auth-file tokens --authorization-mode RBAC \
    --service-account-issuer lab --service-account-key-file key --service-account-signing-key-file key \
    --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP \
    --allow-privileged --admission-control-config-file admission &>apiserver.log &
until kubectl --kubeconfig kubeconfig get --raw /readyz &>/dev/null; do sleep 1; done

# The timeouts are Kubernetes' defaults, but for the one that docs/kubernetes.md names.
kube-controller-manager --kubeconfig kubeconfig --secure-port 0 --leader-elect=false --root-ca-file crt \
    --flex-volume-plugin-dir "$PWD/flex" --attach-detach-reconcile-sync-period 2s -v 2 &>controller-manager.log &
kube-scheduler --kubeconfig kubeconfig --secure-port 0 --leader-elect=false &>scheduler.log &
wait -n

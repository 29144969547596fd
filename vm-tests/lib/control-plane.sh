# Starts a Kubernetes control plane on loopback, with its files in $work. It ends with the caller's PID namespace.
# shellcheck shell=bash
: "${work:?}"

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -keyout "$work/key" -out "$work/crt" 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >"$work/tokens"

export KUBECONFIG=$work/kubeconfig KUBECACHEDIR=$work/cache
cat >"$KUBECONFIG" <<EOF
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", certificate-authority: $work/crt}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: admin, namespace: default}}]
current-context: test
EOF

# The strictest default that a distribution may have.
cat >"$work/admission" <<EOF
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

ip link set lo up
etcd --data-dir "$work/etcd" &>"$work/etcd.log" &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --endpoint-reconciler-type none \
    --tls-cert-file "$work/crt" --tls-private-key-file "$work/key" --token-auth-file "$work/tokens" --authorization-mode RBAC \
    --service-account-issuer test --service-account-key-file "$work/key" --service-account-signing-key-file "$work/key" \
    --service-cluster-ip-range 10.96.0.0/24 --allow-privileged --admission-control-config-file "$work/admission" &>"$work/apiserver.log" &
eventually "the API server is ready" ok kubectl get --raw /readyz

# No kubelet sends heartbeats, so a node is dead only when the test says so.
kube-controller-manager --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false --node-monitor-grace-period 1h \
    --flex-volume-plugin-dir "$work/flex" &>"$work/controller-manager.log" &
kube-scheduler --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false &>"$work/scheduler.log" &

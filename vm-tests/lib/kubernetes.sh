# A Kubernetes cluster whose nodes are the three boxes, and pods that write to claims. KUBERNETES is the directory that docs/testing.md describes.
# shellcheck shell=bash
. "$(dirname "${BASH_SOURCE[0]}")/services.sh"

repo=$(dirname "$(dirname "$LAB")")
# The control plane's files and logs.
work=${LAB_STATE:-$repo/target/lab}/kubernetes
export LAB_MEMORY=2560 LAB_PACKAGES=containerd,runc,containernetworking-plugins
export PATH=$work/bin:$PATH:$repo/target/tools/kubernetes/bin KUBECONFIG=$work/kubeconfig KUBECACHEDIR=$work/cache

need_kubernetes() {
    compgen -G "${KUBERNETES:-/nowhere}/*.tar" >/dev/null || skip "it needs container images (KUBERNETES=DIR, see docs/testing.md)"
    hash socat openssl || skip "run: apt install socat openssl"
    hash etcd kubelet kubectl kube-{apiserver,controller-manager,scheduler} 2>/dev/null ||
        micromamba create --quiet --yes --prefix "$repo/target/tools/kubernetes" --channel conda-forge kubernetes-{server,client,node}=1.34.3 etcd ||
        skip "put Kubernetes' programs and etcd, or micromamba, on the PATH"
}

# Afterwards `kubectl` reaches it. It ends with the script.
start_control_plane() {
    rm -rf "$work"
    mkdir -p "$work/bin"
    ln -s "$KUBERNETES"/{external-snapshotter,csi-driver-nfs} "$work"
    hash -r

    local kubectl plane
    kubectl=$(type -P kubectl)
    PATH=${PATH#*:} setpriv --pdeathsig KILL unshare --net --pid --mount-proc --kill-child \
        bash "$repo/vm-tests/lib/control-plane.sh" "$work" "$(realpath "$work/../run")" &>"$work/control-plane.log" &
    plane=$!
    printf '#!/bin/sh\nexec nsenter --net=/proc/%s/ns/net %q "$@"\n' "$plane" "$kubectl" >"$work/bin/kubectl"
    chmod +x "$work/bin/kubectl"
    hash -r
    eventually 60 kubectl get serviceaccount default
}

# install_kubelet N: with all images, but not started.
install_kubelet() {
    local archive
    must box "$1" 'cat >/usr/local/bin/kubelet && chmod +x /usr/local/bin/kubelet' <"$(type -P kubelet)"
    must box "$1" 'mkdir -p /etc/kubernetes && cat >/etc/kubernetes/kubeconfig' <"$KUBECONFIG"
    must box "$1" "bash -s $1" <"$repo/vm-tests/lib/kubelet.sh"
    for archive in "$KUBERNETES"/*.tar; do
        must box "$1" 'ctr -n k8s.io images import - >/dev/null && sync' <"$archive"
    done
}

# host_block NAME [OLD=NEW...]: runs that block of the manual where `kubectl` is.
host_block() {
    local script
    script=$("$repo/tests/manual/blocks" "$@") || fail "block $1 cannot be read"
    (cd "$work" && bash -c "${script//\/usr\/share\/holdfast/$repo/packaging}") || fail "block $1"
}

# until_prints SECONDS PATTERN COMMAND...: until a line of its output matches the regular expression, which is shown.
until_prints() {
    local seconds=$(($1 * PATIENCE)) begin=$SECONDS said
    until said=$("${@:3}" 2>&1) || true; grep -m 1 -E -- "$2" <<<"$said"; do
        ((SECONDS - begin < seconds)) || fail "not within $seconds s: '$2' from ${*:3}; last seen: $said"
        sleep 2
    done
}

# rolled_out NAMESPACE WORKLOAD...
rolled_out() {
    local workload
    for workload in "${@:2}"; do
        must kubectl -n "$1" rollout status --timeout $((300 * PATIENCE))s "$workload"
    done
}

# node_of POD: the number of its box.
node_of() {
    kubectl get pod "$1" -o 'jsonpath={.spec.nodeName}' | sed s/^box//
}

# volume_of CLAIM: holdfast's name for it.
volume_of() {
    kubectl get pvc "$1" -o 'jsonpath={.spec.volumeName}'
}

# claim NAME SIZE [FIELD]: in the class $CLASS.
claim() {
    must kubectl apply -f - <<<"# YAML
        {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $1, labels: {app: shop}},
        spec: {storageClassName: $CLASS, accessModes: [ReadWriteOnce], resources: {requests: {storage: $2}}, ${3:-}}}"
}

# Continues the numbers in the file $ARGV[0], and prints each one after its fsync. It ends at an error, or if a number is missing.
# shellcheck disable=SC2016 # Perl
COUNTER='use IO::Handle;
    $| = 1; $SIG{TERM} = sub { exit };
    open my $file, "+>>", $ARGV[0] or die "open: $!\n";
    seek $file, 0, 0;
    my $n = 0;
    while (<$file>) { $_ eq sprintf("%07d\n", ++$n) or die "$n is lost\n" }
    print "found $n\n";
    while (1) {
        syswrite $file, sprintf("%07d\n", ++$n) and $file->sync or die "$n: $!\n";
        print "$n\n";
        select undef, undef, undef, 0.5;
    }'

# writer NAME CLAIM [BOX]: a StatefulSet whose pod NAME-0 counts in the file NUMBERS (numbers), preferably on that box. With
# LIST=initContainers it does so before the pod is Running.
writer() {
    kubectl create configmap counter --from-literal "counter=$COUNTER" --dry-run=client -o yaml | must kubectl apply -f - >/dev/null
    local container="name: writer, image: 'debian:12-slim', command: [perl, /script/counter, /data/${NUMBERS:-numbers}],
        volumeMounts: [{name: data, mountPath: /data}, {name: script, mountPath: /script}],
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}"
    local containers="containers: [{$container}]"
    [ -z "${LIST:-}" ] || containers="$LIST: [{$container}], ${containers/writer/later}"

    must kubectl apply -f - <<EOF
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: $1}
spec:
  selector: {matchLabels: {writer: $1}}
  template:
    metadata: {labels: {writer: $1}}
    spec: {$containers,
      automountServiceAccountToken: false,
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}},
      affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [
        {weight: 100, preference: {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [box${3:-2}]}]}}]}},
      volumes: [{name: data, persistentVolumeClaim: {claimName: $2}}, {name: script, configMap: {name: counter}}]}
EOF
}

# counted NAME: the last number that the writer has synced.
counted() {
    kubectl logs --tail 1 -c writer "$1-0" | grep -x '[0-9]*'
}

counted_beyond() {
    [ "$(counted "$1")" -gt "$2" ]
}

# writes NAME: the writer makes progress, and has never restarted.
writes() {
    until_prints 200 '^[0-9]+$' counted "$1" >/dev/null
    eventually 100 counted_beyond "$1" "$(counted "$1")"
    expect_eq "the restarts of $1" "$(kubectl get pod "$1-0" -o 'jsonpath={..restartCount}' | tr -d '0 ')" ""
}

# found NAME COUNT: the writer has found at least that many numbers when it started.
found() {
    local count
    writes "$1"
    count=$(kubectl logs "$1-0" | sed -n 's/^found //p')
    ((count >= $2 && $2 > 0)) || fail "$1 found $count numbers, but $2 were acknowledged"
    say "$1 on box$(node_of "$1-0") has all $2 acknowledged numbers ($SECONDS s)"
}

# follow NAME: logs its numbers on the host until its box fails. `last_seen NAME` is the last of them.
follow() {
    kubectl logs --follow --tail 1 "$1-0" >"$work/$1.acked" 2>/dev/null &
    eventually 30 test -s "$work/$1.acked"
}

last_seen() {
    grep -x '[0-9]*' "$work/$1.acked" | tail -n 1
}

# left NAME N: the writer's pod is on another box than N.
left() {
    until_prints 200 "^[^$2]$" node_of "$1-0" >/dev/null
}

remove_writers() {
    must kubectl delete statefulset --cascade=foreground --timeout $((200 * PATIENCE))s "$@"
}

# back N: box N has power again, runs a driver and accepts pods.
back() {
    until_box "$1" 200 'pgrep -f csi-node-driver-registra[r]'
    until_prints 200 '^\[?\]?$' kubectl get node "box$1" -o 'jsonpath={.spec.taints}' >/dev/null
    healthy 200
}

# Creates, attaches, resizes and snapshots volumes. Mounted volumes do not depend on it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: csi-controller
spec:
  # A pod cannot fail over without a controller.
  replicas: 2
  # There may be no node for a third.
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 100%}}
  selector:
    matchLabels: {app: csi-controller}
  template:
    metadata:
      labels: {app: csi-controller}
    spec:
      serviceAccountName: csi-controller
      priorityClassName: system-cluster-critical
      affinity:
        nodeAffinity:
          # The kubelet sets this label once csi-node has found its box through the API.
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: linbit.com/hostname, operator: Exists}]
        podAntiAffinity:
          # A mere preference would put both on the first node that registers.
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: csi-controller}}}
      # A lost one is replaced without the usual five minutes' wait.
      tolerations:
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      volumes: [{name: socket, emptyDir: {}}]
      # The timeouts exceed the 50 seconds that an API call may wait. Leader election stops a replaced pod that still runs.
      containers:
        - name: driver
          image: driver
          volumeMounts: &socket [{name: socket, mountPath: /run/csi}]
          securityContext: &unprivileged
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
        - name: provisioner
          image: provisioner
          args: [--leader-election, --timeout=2m, --default-fstype=ext4, --extra-create-metadata]
          volumeMounts: *socket
          securityContext: *unprivileged
        - name: attacher
          image: attacher
          # If it was on the dead node, a failover waits for its lease.
          args: [--leader-election, --timeout=2m, --leader-election-lease-duration=10s, --leader-election-renew-deadline=8s, --leader-election-retry-period=1s]
          volumeMounts: *socket
          securityContext: *unprivileged
        - name: resizer
          image: resizer
          # Volumes grow online, so it need not watch all pods.
          args: [--leader-election, --timeout=2m, --handle-volume-inuse-error=false]
          volumeMounts: *socket
          securityContext: *unprivileged
        - name: snapshotter
          image: snapshotter
          # With `true`, it takes no snapshot until the CRDs for groups are installed.
          args: [--leader-election, --timeout=2m, --feature-gates=CSIVolumeGroupSnapshot=false]
          volumeMounts: *socket
          securityContext: *unprivileged

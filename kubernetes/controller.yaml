# Creates, attaches, resizes and snapshots volumes. Mounted volumes do not depend on it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: csi-controller
spec:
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
      # No other pod can fail over until this one has, so it does not wait the usual five minutes.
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
          args: [--leader-election, --timeout=2m]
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
          args: [--leader-election, --timeout=2m]
          volumeMounts: *socket
          securityContext: *unprivileged

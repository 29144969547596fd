apiVersion: v1
kind: Namespace
metadata:
  name: holdfast
  labels:
    # csi-node mounts file systems on the host.
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/warn: privileged

# Mounts volumes for the pods of each node.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: csi-node
spec:
  selector:
    matchLabels: {app: csi-node}
  template:
    metadata:
      labels: {app: csi-node}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      volumes:
        - {name: dev, hostPath: {path: /dev, type: Directory}}
        - {name: kubelet, hostPath: {path: /var/lib/kubelet, type: Directory}}
        - {name: registry, hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}}
        - {name: socket, hostPath: {path: /var/lib/kubelet/plugins/linstor.csi.linbit.com, type: DirectoryOrCreate}}
        # mount(8) records the driver's option _netdev here, by which systemd unmounts before it stops the network.
        - {name: utab, hostPath: {path: /run/mount, type: DirectoryOrCreate}}
      containers:
        - name: driver
          image: driver
          securityContext: {privileged: true}
          volumeMounts:
            - {name: dev, mountPath: /dev}
            - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
            - {name: socket, mountPath: /run/csi}
            - {name: utab, mountPath: /run/mount}
        - name: registrar
          image: registrar
          args: [--kubelet-registration-path=/var/lib/kubelet/plugins/linstor.csi.linbit.com/socket]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: registry, mountPath: /registration}
            - {name: socket, mountPath: /run/csi}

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
      # The overlay `failover` sets these taints. The node still has to unmount its volumes.
      tolerations:
        - {key: drbd.linbit.com/lost-quorum, effect: NoSchedule}
        - {key: drbd.linbit.com/force-io-error, effect: NoSchedule}
      volumes:
        - {name: dev, hostPath: {path: /dev, type: Directory}}
        - {name: kubelet, hostPath: {path: /var/lib/kubelet, type: Directory}}
        - {name: registry, hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}}
        - {name: socket, hostPath: {path: /var/lib/kubelet/plugins/linstor.csi.linbit.com, type: DirectoryOrCreate}}
        # mount(8) records the driver's option _netdev here, by which systemd unmounts before it stops the network.
        - {name: utab, hostPath: {path: /run/mount, type: DirectoryOrCreate}}
      initContainers:
        # The driver would only say "connection refused".
        - name: is-a-box
          image: driver
          command: [bash, -c]
          args:
            - |
              for _ in 1 2 3 4 5; do timeout 10 bash -c ": >/dev/tcp/$BOX_IP/3371" 2>/dev/null && exit; sleep 2; done
              echo "Node $BOX is not a holdfast box, or its API does not answer at $BOX_IP:3371." \
                "On a box, run 'systemctl enable --now holdfast-api'; exclude other nodes with nodeSelector in node.yaml."
              exit 1
          env:
            - {name: BOX, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: BOX_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: &unprivileged
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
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
          # `kubectl describe` then shows why the driver cannot find its node.
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: *unprivileged
          volumeMounts:
            - {name: registry, mountPath: /registration}
            - {name: socket, mountPath: /run/csi}

apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: failover
spec:
  selector:
    matchLabels: {app: failover}
  template:
    metadata:
      labels: {app: failover}
    spec:
      serviceAccountName: failover
      priorityClassName: system-node-critical
      affinity:
        nodeAffinity:
          # Only boxes have this label.
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: linbit.com/hostname, operator: Exists}]
      # Only a node's own agent removes the taints that the others have set.
      tolerations: [{operator: Exists}]
      volumes:
        - {name: drbdsetup, configMap: {name: failover-drbdsetup, defaultMode: 0555}}
      containers:
        - name: agent
          image: agent
          command: [/agent, -v=1]
          args:
            - --drbd-status-interval=2s
            - --reconcile-interval=1s
            - --fail-over-timeout=2s
            # Otherwise a pod stays Terminating until Kubernetes has missed its node, after 50 s. It can no longer write anyway.
            - --grace-period-seconds=0
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PATH, value: "/opt/holdfast:/usr/sbin:/usr/bin:/sbin:/bin"}
          volumeMounts: [{name: drbdsetup, mountPath: /opt/holdfast}]
          securityContext: {privileged: true}
          livenessProbe:
            httpGet: {path: /healthz, port: 8000}
            periodSeconds: 30
            timeoutSeconds: 10

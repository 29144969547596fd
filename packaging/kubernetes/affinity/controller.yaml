# A PersistentVolume's node affinity cannot be changed, so this replaces the object. Running pods are not affected.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: affinity
spec:
  selector:
    matchLabels: {app: affinity}
  template:
    metadata:
      labels: {app: affinity}
    spec:
      serviceAccountName: affinity
      affinity:
        nodeAffinity:
          # Only boxes have this label.
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: linbit.com/hostname, operator: Exists}]
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: controller
          image: controller
          command: [/linstor-affinity-controller, -v=1]
          args:
            - --property-namespace=Aux/topology # as in ../connection.yaml
            - --leader-election
            - --leader-election-id=$(POD)
            - --lease-lock-name=affinity
            - --lease-lock-namespace=$(NAMESPACE)
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: BOX_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: LS_CONTROLLERS, value: "https://$(BOX_IP):3371"}
            - {name: LS_ROOT_CA, valueFrom: {secretKeyRef: {name: holdfast-api, key: ca.crt}}}
            - {name: LS_USER_CERTIFICATE, valueFrom: {secretKeyRef: {name: holdfast-api, key: client.crt}}}
            - {name: LS_USER_KEY, valueFrom: {secretKeyRef: {name: holdfast-api, key: client.key}}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}

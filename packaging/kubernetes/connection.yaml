# The settings of the driver, the first container of both workloads. It calls the API of the box that it runs on.
- op: add
  path: /spec/template/spec/containers/0/args
  value:
    - --csi-endpoint=unix:///run/csi/socket # the sidecars' default
    - --node=$(BOX)
    # Otherwise all labels and pools of a box become CSI topology, which must not change after registration.
    - --property-namespace=Aux/topology
    - --label-by-storage-pool=false
# The driver exits at its start if the API refuses it. `kubectl describe` then shows why.
- op: add
  path: /spec/template/spec/containers/0/terminationMessagePolicy
  value: FallbackToLogsOnError
- op: add
  path: /spec/template/spec/containers/0/env
  value:
    - {name: BOX, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
    - {name: BOX_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
    - {name: LS_CONTROLLERS, value: "https://$(BOX_IP):3371"}
    - {name: LS_ROOT_CA, valueFrom: {secretKeyRef: {name: holdfast-api, key: ca.crt}}}
    - {name: LS_USER_CERTIFICATE, valueFrom: {secretKeyRef: {name: holdfast-api, key: client.crt}}}
    - {name: LS_USER_KEY, valueFrom: {secretKeyRef: {name: holdfast-api, key: client.key}}}

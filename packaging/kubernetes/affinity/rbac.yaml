apiVersion: v1
kind: ServiceAccount
metadata: {name: affinity}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: holdfast-affinity}
rules:
  - {verbs: [get, list, watch, create, patch, delete], apiGroups: [""], resources: [persistentvolumes]}
  - {verbs: [get], apiGroups: [storage.k8s.io], resources: [storageclasses]}
  - {verbs: [create, patch], apiGroups: [events.k8s.io], resources: [events]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: holdfast-affinity}
subjects: [{kind: ServiceAccount, name: affinity}]
roleRef: {kind: ClusterRole, name: holdfast-affinity, apiGroup: rbac.authorization.k8s.io}
---
# The Role is in ../rbac.yaml.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: affinity-leader-election}
subjects: [{kind: ServiceAccount, name: affinity}]
roleRef: {kind: Role, name: leader-election, apiGroup: rbac.authorization.k8s.io}

apiVersion: v1
kind: ServiceAccount
metadata: {name: failover}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: holdfast-failover}
rules:
  - {verbs: [list, watch], apiGroups: [""], resources: [persistentvolumes]}
  - {verbs: [list, watch, update], apiGroups: [""], resources: [nodes]}
  - {verbs: [list, watch, delete], apiGroups: [""], resources: [pods]}
  - {verbs: [create], apiGroups: [""], resources: [pods/eviction]}
  - {verbs: [list, watch, delete], apiGroups: [storage.k8s.io], resources: [volumeattachments]}
  - {verbs: [create, patch], apiGroups: [events.k8s.io], resources: [events]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: holdfast-failover}
subjects: [{kind: ServiceAccount, name: failover}]
roleRef: {kind: ClusterRole, name: holdfast-failover, apiGroup: rbac.authorization.k8s.io}

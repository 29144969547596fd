# The permissions of csi-controller. csi-node does not call Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata: {name: csi-controller}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: holdfast-csi}
rules:
  - {verbs: [get, list, watch], apiGroups: [""], resources: [nodes, persistentvolumeclaims, persistentvolumes]}
  - {verbs: [get, list, watch], apiGroups: [storage.k8s.io], resources: [csinodes, storageclasses, volumeattachments]}
  - {verbs: [get, list, watch], apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotclasses, volumesnapshotcontents, volumesnapshots]}
  # The driver checks that the pods of a ReadWriteMany block volume belong to one virtual machine.
  - {verbs: [get, list], apiGroups: [""], resources: [pods]}
  - {verbs: [create, patch, update], apiGroups: [""], resources: [events]}
  - {verbs: [create, delete, patch], apiGroups: [""], resources: [persistentvolumes]}
  - {verbs: [update], apiGroups: [""], resources: [persistentvolumeclaims]}
  - {verbs: [patch], apiGroups: [""], resources: [persistentvolumeclaims/status]}
  - {verbs: [patch], apiGroups: [storage.k8s.io], resources: [volumeattachments, volumeattachments/status]}
  - {verbs: [patch, update], apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents, volumesnapshotcontents/status]}
  - {verbs: [get, list, watch], apiGroups: [groupsnapshot.storage.k8s.io], resources: [volumegroupsnapshotclasses, volumegroupsnapshotcontents]}
  - {verbs: [patch, update], apiGroups: [groupsnapshot.storage.k8s.io], resources: [volumegroupsnapshotcontents, volumegroupsnapshotcontents/status]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: holdfast-csi}
subjects: [{kind: ServiceAccount, name: csi-controller}]
roleRef: {kind: ClusterRole, name: holdfast-csi, apiGroup: rbac.authorization.k8s.io}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: leader-election}
rules:
  - {verbs: [create, get, update], apiGroups: [coordination.k8s.io], resources: [leases]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: leader-election}
subjects: [{kind: ServiceAccount, name: csi-controller}]
roleRef: {kind: Role, name: leader-election, apiGroup: rbac.authorization.k8s.io}

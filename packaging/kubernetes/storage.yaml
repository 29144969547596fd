apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: linstor.csi.linbit.com}
spec: {attachRequired: true}
---
# For DRBD 9.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: holdfast}
provisioner: linstor.csi.linbit.com
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
parameters:
  linstor.csi.linbit.com/storagePool: main
  linstor.csi.linbit.com/placementCount: "2"
  property.linstor.csi.linbit.com/DrbdOptions/Resource/on-no-quorum: suspend-io
---
# DRBD 8.4 has neither quorum nor diskless clients.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: holdfast-drbd8}
provisioner: linstor.csi.linbit.com
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
parameters:
  linstor.csi.linbit.com/storagePool: main
  linstor.csi.linbit.com/placementCount: "2"
  linstor.csi.linbit.com/allowRemoteVolumeAccess: "false"

# linstor-csi for a holdfast cluster. See docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: holdfast
resources: [namespace.yaml, rbac.yaml, controller.yaml, node.yaml, storage.yaml]
patches:
  - path: connection.yaml
    target: {kind: Deployment|DaemonSet}
# A newer sidecar may need more permissions in rbac.yaml.
images:
  - {name: driver, newName: quay.io/piraeusdatastore/piraeus-csi, newTag: v1.13.4}
  - {name: provisioner, newName: registry.k8s.io/sig-storage/csi-provisioner, newTag: v5.3.0}
  - {name: attacher, newName: registry.k8s.io/sig-storage/csi-attacher, newTag: v4.9.0}
  - {name: resizer, newName: registry.k8s.io/sig-storage/csi-resizer, newTag: v1.14.0}
  - {name: snapshotter, newName: registry.k8s.io/sig-storage/csi-snapshotter, newTag: v8.3.0}
  - {name: registrar, newName: registry.k8s.io/sig-storage/csi-node-driver-registrar, newTag: v2.14.0}

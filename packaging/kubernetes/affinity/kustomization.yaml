# linstor-affinity-controller, for DRBD 8.4: lets pods follow a copy that has moved. See docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: holdfast
resources: [rbac.yaml, controller.yaml]
images:
  - {name: controller, newName: quay.io/piraeusdatastore/linstor-affinity-controller, newTag: v1.4.1}

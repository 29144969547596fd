# piraeus-ha-controller, for DRBD 9: replaces the pods of a box that DRBD has lost. See docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: holdfast
resources: [rbac.yaml, agent.yaml]
configMapGenerator:
  - {name: failover-drbdsetup, files: [drbdsetup]}
# Check `drbdsetup` against the commands that a newer version runs.
images:
  - {name: agent, newName: quay.io/piraeusdatastore/piraeus-ha-controller, newTag: v1.3.2}

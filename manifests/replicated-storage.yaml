# Volumes with a copy on each of three servers; see internal/volume. Servers get the label when the first claim appears.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: replicated
provisioner: replicated.atoll.dev
reclaimPolicy: Delete
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
allowedTopologies:
  - matchLabelExpressions:
      - {key: topology.replicated.atoll.dev/server, values: ["true"]}

# Volumes on the disk of the node where their first pod runs; see pkg/volume/localpath. The class has the name that users of K3s know.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local-path
  annotations:
    storageclass.kubernetes.io/is-default-class: "%{LOCAL_IS_DEFAULT}%" # otherwise the class automatic is; see pkg/volume/claims
provisioner: atoll.dev/local-path
reclaimPolicy: Delete
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true

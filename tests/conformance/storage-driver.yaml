# What upstream's external storage suite may expect of the class "replicated". The suite skips the tests of every
# capability that is not listed. The fields are those of driverDefinition in test/e2e/storage/external of Kubernetes.
StorageClass:
  FromExistingClassName: replicated
SnapshotClass:
  FromName: true
DriverInfo:
  Name: replicated.atoll.dev
  SupportedSizeRange:
    Min: 64Mi
    Max: 1Ti
  SupportedFsType:
    ext4: {}
  SupportedMountOption:
    noatime: {}
  TopologyKeys:
    - topology.replicated.atoll.dev/server
  StressTestOptions:
    NumPods: 4
    NumRestarts: 3
  VolumeSnapshotStressTestOptions:
    NumPods: 2
    NumSnapshots: 4
  Capabilities:
    persistence: true
    fsGroup: true
    exec: true
    multipods: true
    topology: true
    controllerExpansion: true
    nodeExpansion: true
    offlineExpansion: true
    onlineExpansion: true
    snapshotDataSource: true
    pvcDataSource: true
    readWriteOncePod: true

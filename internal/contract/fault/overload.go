package fault

// DiskOverload is the annotation of a Node that names the pods that have lately filled or saturated its disk.
const DiskOverload = "atoll.dev/disk-overload"

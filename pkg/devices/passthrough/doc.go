// Package passthrough gives unprivileged pods a node's USB devices, serial ports, GPUs and listed character devices, as
// a driver for Kubernetes' dynamic resource allocation (DRA).
//
// A Driver on every node scans sysfs for the device classes of the SiteSettings, and assigns each device to a slot such
// as scanner-0. The scheduler allocates slots from the node's ResourceSlice. One CDI file tells containerd which device
// nodes a slot has now, so a device keeps its slot, and a pod its claim, when the port or the device number changes.
//
// A container cannot get new device nodes while it runs. The Driver therefore stops a container whose device has gone
// or changed, and the kubelet starts the container again once the CDI file lists the slot. None of this writes to the
// API, so it works without quorum. If the API takes writes, the Driver also deletes the pod: the replacement can follow
// the device to another node, and has no restart backoff.
//
// A Controller on the leader keeps the DeviceClass objects, and tells waiting pods which device they lack.
package passthrough

const (
	driverName = "devices.atoll.dev"
	// classAttribute is the attribute of a published device by which its DeviceClass selects the device.
	classAttribute = "class"
)

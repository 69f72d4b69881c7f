package kubelet

import "k8s.io/apimachinery/pkg/api/resource"

// MemoryToReserve returns Settings.ReservedMemoryBytes for a machine with totalBytes of memory.
//
// A node never gets more than its kubelet last ran with, because a kubelet rejects the running pods that no
// longer fit. The previous configFile is the record, so this also holds after a downgrade and another upgrade.
func MemoryToReserve(configFile string, server bool, totalBytes int64) (int64, error) {
	previous, err := readPrevious(configFile)
	if err != nil {
		return 0, err
	}
	reserve := newNodeReserve(server, totalBytes)
	if previous == nil {
		return reserve, nil
	}
	last, _ := resource.ParseQuantity(previous.KubeReserved.Memory) // zero if the node reserved nothing
	return min(reserve, last.Value()), nil
}

// newNodeReserve covers atoll and the shims of 110 pods, except on a machine too small for that many.
func newNodeReserve(server bool, totalBytes int64) int64 {
	reserve := int64(384 << 20)
	if server {
		reserve = 768 << 20
	}
	if totalBytes > 3<<30 {
		reserve += 256 << 20
	}
	return min(reserve, totalBytes/2)
}

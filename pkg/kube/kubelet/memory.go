package kubelet

// MemoryToReserve returns Settings.ReservedMemoryBytes for a machine with totalBytes of memory.
//
// A node whose kubelet last ran without a reservation gets none, because a kubelet rejects the running pods that no
// longer fit. The previous configFile is the record, so this also holds after a downgrade and another upgrade.
func MemoryToReserve(configFile string, server bool, totalBytes int64) (int64, error) {
	previous, err := readPrevious(configFile)
	if err != nil || previous != nil && previous.KubeReserved.Memory == "" {
		return 0, err
	}
	if server {
		return min(768<<20, totalBytes/2), nil
	}
	return min(384<<20, totalBytes/2), nil
}

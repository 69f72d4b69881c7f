package kubelet

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"sigs.k8s.io/yaml"
)

// MemoryToReserve returns Settings.ReservedMemoryBytes for a machine with totalBytes of memory.
//
// A node whose kubelet last ran without a reservation gets none, because a kubelet rejects the running pods that no
// longer fit. The previous configFile is the record, so this also holds after a downgrade and another upgrade.
func MemoryToReserve(configFile string, server bool, totalBytes int64) (int64, error) {
	data, err := os.ReadFile(configFile)
	if err == nil {
		var previous struct{ KubeReserved struct{ Memory string } }
		_ = yaml.Unmarshal(data, &previous) // a damaged file must not stop the node, and is about to be replaced
		if previous.KubeReserved.Memory == "" {
			return 0, nil
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return 0, fmt.Errorf("read the kubelet's previous configuration: %w", err)
	}
	if server {
		return min(768<<20, totalBytes/2), nil
	}
	return min(384<<20, totalBytes/2), nil
}

// reserveByDefault reserves the quantity of memory unless the user's arguments reserve their own. Upstream would add
// system-reserved to the default, and drop the default for a kube-reserved that names only CPU.
func reserveByDefault(c *kubeletconfig.KubeletConfiguration, quantity string) {
	if quantity != "" && c.KubeReserved["memory"] == "" && c.SystemReserved["memory"] == "" && len(c.ReservedMemory) == 0 {
		c.KubeReserved["memory"] = quantity
	}
}

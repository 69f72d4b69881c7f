package kubelet

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"sigs.k8s.io/yaml"
)

// previousLimits are the defaults that only new nodes get, as the last start wrote them.
type previousLimits struct {
	KubeReserved struct{ Memory string }
	PodPidsLimit int64
}

// readPrevious returns nil on a new node.
func readPrevious(configFile string) (*previousLimits, error) {
	data, err := os.ReadFile(configFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the kubelet's previous configuration: %w", err)
	}
	var previous previousLimits
	_ = yaml.Unmarshal(data, &previous) // a damaged file must not stop the node, and is about to be replaced
	return &previous, nil
}

// reserveByDefault reserves each resource unless the user's arguments reserve their own. Upstream would add
// system-reserved to the default, and drop the default for a kube-reserved that names only CPU.
func reserveByDefault(c *kubeletconfig.KubeletConfiguration, defaults map[string]string) {
	for resource, quantity := range defaults {
		byNUMANode := resource == "memory" && len(c.ReservedMemory) > 0
		if quantity != "" && c.KubeReserved[resource] == "" && c.SystemReserved[resource] == "" && !byNUMANode {
			c.KubeReserved[resource] = quantity
		}
	}
}

package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// FindProcess returns the host's ID of a process of the node that was started under this name, or 0 if there is none.
func (n *Node) FindProcess(name string) (int, error) {
	pids, err := n.Processes()
	for _, pid := range pids {
		argv, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // the process may have ended
		if first, _, _ := strings.Cut(string(argv), "\x00"); filepath.Base(first) == name {
			return pid, nil
		}
	}
	return 0, err
}

package node

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// SyncSettings makes the configuration files durable, and the other files of the user that the node reads at its start.
// After a power cut, a node that finds them empty would start with the defaults.
func (n *Node) SyncSettings(configFiles []string) {
	imports, _ := filepath.Glob(n.paths.ContainerdImports) // containerd reports a malformed pattern
	others := []string{n.cfg.PrivateRegistry, n.cfg.TokenFile, n.cfg.AgentTokenFile, n.cfg.HubTokenFile}
	for _, file := range slices.Concat(configFiles, imports, others) {
		err := atomicfile.Sync(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			n.log.Warn("a power cut may lose recent changes of this file", "file", file, "err", err)
		}
	}
}

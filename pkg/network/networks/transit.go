package networks

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// RoutesByDefault reports whether this node has run a version that routed between its networks, which its owner may
// rely on. Call it before the kubelet's configuration is written: a node without one is new, and marker records that.
func RoutesByDefault(marker, kubeletConfig string) (bool, error) {
	if _, err := os.Stat(marker); err == nil {
		return false, nil
	}
	if _, err := os.Stat(kubeletConfig); !errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err := atomicfile.Write(marker, nil, 0o600); err != nil {
		return false, fmt.Errorf("record that this node does not route between its networks: %w", err)
	}
	return false, nil
}

// transitWarning returns nil unless the node has two networks that nothing keeps apart.
func transitWarning(links []link, attached []attachment) error {
	var open []string
	for _, l := range links {
		apart := slices.ContainsFunc(attached, func(a attachment) bool { return slices.Contains(a.links, l.name) })
		if len(l.addrs) > 0 && !l.isGuest() && !apart {
			open = append(open, l.name)
		}
	}
	if len(open) < 2 {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("this node routes between the networks of %s, unless the host's firewall prevents it", prose.List(open)),
		"set spec.routeBetweenNetworks in the SiteSettings: false to stop that, or true if you rely on it")
}

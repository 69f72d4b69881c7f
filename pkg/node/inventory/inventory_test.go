package inventory_test

import (
	"path"
	"testing"

	"github.com/atollhq/atoll/pkg/node/inventory"
)

func TestTheMostSpecificPatternCounts(t *testing.T) {
	for file, want := range map[string]inventory.Kind{
		"/var/lib/atoll/server/tls/server-ca.key":                             inventory.Irreplaceable,
		"/var/lib/atoll/server/tls/admin.pem":                                 inventory.Rebuilt,
		"/var/lib/kubelet/pods/uid/etc-hosts":                                 inventory.Rebuilt,
		"/var/lib/kubelet/pods/uid/volumes/kubernetes.io~empty-dir/work/dump": inventory.Irreplaceable,
		"/var/lib/atoll/agent/etc/containerd/config.d/mine.toml":              inventory.Irreplaceable,
		"/var/lib/atoll/agent/etc/containerd/config.d/registries.toml":        inventory.Rebuilt,
		"/var/lib/atoll/agent/etc/new.json":                                   "",
		"/var/lib/atoll/agent/.pod-addresses.json.tmp-123":                    inventory.Rebuilt,
		"/var/lib/atoll/database":                                             "",
	} {
		if got, known := inventory.Find(file); got.Kind != want || known != (want != "") {
			t.Errorf("%s is %q, want %q", file, got.Kind, want)
		}
	}
}

func TestEachPatternFindsItsOwnEntry(t *testing.T) {
	for _, e := range inventory.Files() {
		for _, pattern := range e.Patterns {
			if !path.IsAbs(pattern) {
				pattern = path.Join(inventory.DataDir, pattern)
			}
			if got, _ := inventory.Find(pattern); got.Content != e.Content {
				t.Errorf("%s is malformed, or hidden by %v", pattern, got.Patterns)
			}
		}
	}
}

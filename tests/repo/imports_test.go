package repo_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Layers from the bottom up. A package imports lower layers only; leaves may import leaves.
const (
	leaf = iota
	feature
	node
	cli
	command
	outside // tests and scripts, which may use everything and are used by nothing
)

// leaves know nothing of Kubernetes sites; anything may use them, and all of internal and manifests.
var leaves = []string{
	"pkg/config",
	"pkg/datastore/ranking",
	"pkg/failover/fitness", "pkg/failover/fitness/unfit", "pkg/failover/podfreezer",
	"pkg/host/daemon", "pkg/host/diskqueue", "pkg/host/fstab",
	"pkg/images/registries",
	"pkg/network/drops", "pkg/network/lantcp", "pkg/network/nftable", "pkg/network/peers", "pkg/network/peers/peercert", "pkg/network/podprobe",
	"pkg/network/ports", "pkg/network/resolvconf",
	"pkg/security/siteca",
	"pkg/status",
	"pkg/trade/needed", "pkg/trade/oom", "pkg/trade/podowner",
	"pkg/upgrade/maintenance",
	"pkg/version",
}

// adapters connect their subject to the rest of a node, so they are in the layer of pkg/node.
var adapters = []string{
	"pkg/devices/twins",
	"pkg/failover/liveness",
	"pkg/formation/retire/retirement",
	"pkg/host/timesync/clocksync", "pkg/host/hardware", "pkg/host/machine",
	"pkg/images/imagepull",
	"pkg/network/dns/clusterdns", "pkg/network/exposure", "pkg/network/netprobe", "pkg/network/networks",
	"pkg/network/ownports", "pkg/network/vip/virtualip",
	"pkg/security/auditfilter", "pkg/security/diskpeers", "pkg/security/profile", "pkg/security/rekey/rekeying",
	"pkg/status/health", "pkg/status/support",
	"pkg/telemetry/nodemqtt", "pkg/telemetry/nodetelemetry",
	"pkg/trade/podguard", "pkg/trade/verdict",
	"pkg/upgrade/hostupdate/hostupdates", "pkg/upgrade/upgrader",
}

// neighbours may import one another although both are features. The key is "importer -> imported".
var neighbours = exceptions{
	"fleet/api/wire -> internal/contract/guarded": "a node's manifests have the same guards, and it needs only the standard library",

	"pkg/ingress/atoll-ingress -> pkg/volume/replicator": "one binary serves both, to keep the download small",

	"fleet/cli/claimfiles -> pkg/backup/sitebackup/repository": "the owner's key opens a backup on the user's machine",

	"pkg/security/rekey -> pkg/security/pki":        "a rekey replaces the keys that this package defines",
	"pkg/security/rekey -> pkg/formation/sitetoken": "as above",
	"pkg/security/rekey -> pkg/backup/snapshot":     "as above",

	"pkg/security/sessions -> pkg/formation":          "without quorum, only the formation knows the servers' addresses",
	"pkg/formation -> pkg/security/pki":               "joining a site is being given certificates by its authorities",
	"pkg/network/apiproxy -> pkg/security/pki":        "its test wants the certificates that nodes have",
	"pkg/kube/apiserver -> pkg/kube/process":          "upstream's settings per process belong to all of pkg/kube",
	"pkg/kube/controllers -> pkg/kube/process":        "as above",
	"pkg/kube/controlplane -> pkg/kube/process":       "as above",
	"pkg/kube/controlplane -> pkg/datastore":          "its test runs on a real one",
	"pkg/kube/controlplane -> pkg/security/pki":       "its test wants the certificates that the hub has",
	"pkg/kube/controlplane -> pkg/kube/election":      "the controllers beside the hub's API are elected like those of a site",
	"pkg/kube/kubelet -> pkg/kube/process":            "as above",
	"pkg/kube/metrics -> pkg/kube/process":            "as above",
	"pkg/kube/proxy -> pkg/kube/process":              "as above",
	"pkg/kube/apiserver -> pkg/kube/boot":             "the API servers of a site and of a hub begin in the same way",
	"pkg/kube/controlplane -> pkg/kube/boot":          "as above",
	"pkg/kube/apiserver -> pkg/security/pki":          "certificates say of which node an agent is",
	"pkg/volume/catalog -> pkg/datastore":             "its test runs on a real one",
	"pkg/kube/apiserver -> pkg/datastore":             "its test runs on a real one",
	"fleet/cli -> pkg/formation/sitetoken":            "the client generates the site token, so that the hub never sees it",
	"fleet/cli/provision -> pkg/formation/sitetoken":  "as above",
	"fleet/hub/telemetry/relay -> pkg/telemetry/ship": "its tests want a real site's end",
	"fleet/agent -> pkg/kube/apiserver":               "its test wants the API of a site, with Deployments and Jobs",
	"fleet/agent -> pkg/kube/controllers":             "as above",
}

// families are features in several folders that are written for one another.
var families = []string{
	"pkg/backup/sitebackup", "pkg/config/settings", "pkg/datastore", "pkg/formation", "pkg/images", "pkg/ingress",
	"pkg/network/hostnet", "pkg/status/diagnose", "pkg/telemetry", "pkg/upgrade", "pkg/volume",
}

// bothSides are the packages of the hub that a site uses too.
var bothSides = []string{"fleet/hub/access"}

// fleetMayUse is what of pkg the fleet service builds on, besides the leaves.
var fleetMayUse = []string{"pkg/datastore", "pkg/kube/controlplane", "pkg/kube/dryrun", "pkg/security/pki"}

// brokenImports checks every import of a package of this repository, and of Kubernetes' internals.
func brokenImports(tr tree) []string {
	found := map[string]string{}
	for _, f := range tr.files {
		for _, path := range f.imports {
			if reason := importProblem(f.dir(), path, f.isTest()); reason != "" {
				key := f.dir() + " -> " + strings.TrimPrefix(path, module+"/")
				found[key] = fmt.Sprintf("%s: imports %s: %s", f.name, path, reason)
			}
		}
	}
	return neighbours.filter(found)
}

// importProblem says what is wrong with a file in folder dir (or its test) importing path, or nothing.
func importProblem(dir, path string, inTest bool) string {
	if upstream(path) && !within(dir, "pkg/kube") && layer(dir) != outside && !inTest {
		return "only pkg/kube imports Kubernetes' internal packages"
	}
	to, ours := strings.CutPrefix(path, module+"/")
	if !ours || to == dir {
		return ""
	}
	switch {
	case within(dir, "fleet/api") && !within(dir, "fleet/api/hubapi") && !inTest && !within(to, "fleet/api"):
		return "the types on the wire stand on the standard library alone"
	case layer(to) == outside && layer(dir) != outside:
		return "nothing depends on tests and scripts"
	case layer(dir) == outside:
		return ""
	case strings.HasSuffix(to, "test"):
		if inTest || strings.HasSuffix(dir, "test") {
			return ""
		}
		return "a package that ends in test is for tests"
	case !inTest && sideOf(dir) != "" && sideOf(to) != "" && sideOf(dir) != sideOf(to):
		return "the hub and the agent meet only in fleet/api, fleet/link and fleet/internal"
	case within(to, "fleet"):
		if within(dir, "fleet") || layer(dir) >= cli {
			return ""
		}
		return "pkg never imports fleet"
	case within(dir, "fleet"):
		if layer(to) == leaf || withinAny(to, fleetMayUse) {
			return ""
		}
		return "fleet uses the leaves of pkg and " + strings.Join(fleetMayUse, ", ")
	case layer(to) < layer(dir), layer(to) == leaf:
		return ""
	case layer(to) > layer(dir):
		return "arrows point down: cmd, pkg/cli, pkg/node, features, leaves"
	case layer(dir) == node:
		return ""
	case within(to, dir) || within(dir, to):
		return "" // a feature and the folders in it are one
	}
	for _, family := range families {
		if within(dir, family) && within(to, family) {
			return ""
		}
	}
	return "features do not import one another: pkg/node introduces them"
}

// sideOf returns the end of the connection that dir belongs to, or "".
func sideOf(dir string) string {
	for _, side := range []string{"fleet/hub", "fleet/agent"} {
		if within(dir, side) && !withinAny(dir, bothSides) {
			return side
		}
	}
	return ""
}

func layer(dir string) int {
	switch {
	case dir == "scripts": // what of it is carried in the program, as manifests are
		return leaf
	case within(dir, "tests"), within(dir, "scripts"):
		return outside
	case within(dir, "cmd"):
		return command
	case within(dir, "pkg/cli"), within(dir, "fleet/cli"):
		return cli
	case within(dir, "pkg/node"), slices.Contains(adapters, dir):
		return node
	case within(dir, "internal"), within(dir, "manifests"), slices.Contains(leaves, dir):
		return leaf
	}
	return feature
}

// upstream reports packages of Kubernetes that are no module of their own and promise nothing to importers.
func upstream(path string) bool { return within(path, "k8s.io/kubernetes") }

func within(dir, parent string) bool { return dir == parent || strings.HasPrefix(dir, parent+"/") }

func withinAny(dir string, parents []string) bool {
	for _, p := range parents {
		if within(dir, p) {
			return true
		}
	}
	return false
}

// The rule itself, in both directions: rows that are allowed, and the same arrow turned round.
func TestImportProblem(t *testing.T) {
	for _, row := range []struct {
		dir, path string
		inTest    bool
		ok        bool
	}{
		{dir: "cmd/atoll", path: "pkg/cli", ok: true},
		{dir: "pkg/cli", path: "pkg/node", ok: true},
		{dir: "pkg/node", path: "pkg/cli"},
		{dir: "pkg/node", path: "pkg/volume/localpath", ok: true},
		{dir: "pkg/volume/localpath", path: "pkg/node"},
		{dir: "pkg/node/kubeargs", path: "pkg/node/layout", ok: true},
		{dir: "pkg/volume/localpath", path: "internal/remedy", ok: true},
		{dir: "internal/remedy", path: "pkg/volume/localpath"},
		{dir: "pkg/config", path: "internal/remedy", ok: true},
		{dir: "pkg/volume/localpath", path: "pkg/kube/deploy"},
		{dir: "pkg/network/dns", path: "pkg/network/policy"},
		{dir: "pkg/network/policy", path: "pkg/network/policy/cniplugin", ok: true},
		{dir: "pkg/datastore/etcdapi", path: "pkg/datastore/group", ok: true},
		{dir: "pkg/datastore/etcdapi", path: "pkg/volume/localpath"},
		{dir: "pkg/volume/localpath", path: "pkg/datastore/group"},
		{dir: "pkg/network/policy", path: "pkg/network/netnstest"},
		{dir: "pkg/network/policy", path: "pkg/network/netnstest", inTest: true, ok: true},
		{dir: "pkg/datastore/external/postgrestest", path: "pkg/network/porttest", ok: true},
		{dir: "pkg/volume/csi", path: "pkg/volume/record", ok: true},
		{dir: "pkg/volume/csi", path: "pkg/ingress/route"},
		{dir: "pkg/volume/csi", path: "internal/contract/backup", ok: true},
		{dir: "internal/contract/backup", path: "pkg/datastore"},
		{dir: "internal/contract/backup", path: "fleet/api"},
		{dir: "pkg/node", path: "fleet/agent"},
		{dir: "pkg/cli", path: "fleet/agent", ok: true},
		{dir: "fleet/hub", path: "fleet/hub/rollout", ok: true},
		{dir: "fleet/hub", path: "pkg/security/pki", ok: true},
		{dir: "fleet/hub", path: "pkg/formation"},
		{dir: "fleet/hub/gateway", path: "fleet/agent/worker"},
		{dir: "fleet/agent/worker", path: "fleet/hub/gateway"},
		{dir: "pkg/failover/liveness", path: "pkg/datastore", ok: true},
		{dir: "pkg/failover", path: "pkg/failover/liveness"},
		{dir: "fleet/api", path: "internal/remedy"},
		{dir: "tests/e2e", path: "pkg/status", ok: true},
		{dir: "pkg/status", path: "tests/lab"},
		{dir: "pkg/node", path: "k8s.io/kubernetes/pkg/features"},
		{dir: "pkg/kube/proxy", path: "k8s.io/kubernetes/cmd/kube-proxy/app", ok: true},
		{dir: "pkg/node", path: "k8s.io/client-go/kubernetes", ok: true},
	} {
		path := row.path
		if !strings.Contains(path, ".") {
			path = module + "/" + path
		}
		if reason := importProblem(row.dir, path, row.inTest); (reason == "") != row.ok {
			t.Errorf("%s -> %s (in a test: %v): got %q, allowed should be %v", row.dir, row.path, row.inTest, reason, row.ok)
		}
	}
}

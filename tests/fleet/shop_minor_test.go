package fleet_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Kubernetes 1.37 has removed this gate.
const (
	addRemovedGate = "mkdir -p /etc/atoll/config.yaml.d && " +
		"echo 'kubelet-arg+: [feature-gates=SidecarContainers=true]' >/etc/atoll/config.yaml.d/gate.yaml"
	dropRemovedGate = "rm -f /etc/atoll/config.yaml.d/gate.yaml"
)

// A shop of the third release goes from Kubernetes 1.36 to 1.37 by pushes, while the till sells.
func TestShopUpgradesKubernetes(t *testing.T) {
	tier.Soak(t, 15*time.Minute, tier.ThirdRelease)
	binaries := t.TempDir()
	old, today := offeredBinary(t, releases.ThirdBinary(t)), offeredBinary(t, binary(t))
	old.putInto(t, binaries)
	today.putInto(t, binaries)
	s := openShop(t, shopOptions{
		binary: releases.ThirdBinary(t), plainDisks: true,
		hubFlags: []string{"--binaries=" + binaries}, beforeHub: func(h *hubProcess) { h.binary = "" },
	})
	s.pushMinor(old, "1.36", "1h")
	s.awaitShown(shopName, `atoll +healthy`)
	before := s.workloads()

	s.withoutRefusal("an upgrade with a removed feature gate", func() {
		s.awaitOutput(s.nodes, addRemovedGate, "")
		s.pushMinor(today, "1.37", "1h")
		s.awaitRolledBack("unrecognized feature gate: SidecarContainers")
		if len(s.withoutUpgrade()) != len(s.nodes) {
			t.Fatal("a node has begun the upgrade")
		}
		s.awaitOutput(s.nodes, dropRemovedGate, "")
	})

	s.withoutRefusal("an upgrade that fails on the last server", func() {
		s.pushMinor(today, "1.37", "2h")
		var last []*lab.Node
		eventually(t, 10*time.Minute, "two servers with the new binary", func() error {
			if last = s.withoutUpgrade(); len(last) != 1 {
				return fmt.Errorf("%d servers have not begun", len(last))
			}
			return nil
		})
		s.awaitOutput(last, addRemovedGate, "") // the leader has checked the binary already, so the start fails
		s.awaitKubernetes(s.others(last[0]), "37", "36")
		s.awaitKubernetes(s.nodes, "36", "36")
		s.awaitRolledBack("(ended 3 times|SidecarContainers)") // the second if the same server leads and checks again
		s.awaitOutput(s.nodes, dropRemovedGate+"; atoll version", old.version)
		s.awaitWhole()
	})

	s.withoutRefusal("the upgrade", func() {
		s.pushMinor(today, "1.37", "3h")
		s.awaitKubernetes(s.nodes, "37", "36")
		s.hubSays("it runs "+s.release, "fleet", "why", shopName, "--app", "atoll")
		s.awaitOutput(s.nodes, "atoll status", `1\.37 emulates 1\.36: .*can go back until .* 3h`)
	})

	s.withoutRefusal("the confirmation", func() {
		s.pushMinor(today, "1.37", "1m")
		s.awaitKubernetes(s.nodes, "37", "37")
		s.awaitOutput(s.nodes, "atoll status && ! atoll status | grep emulates", "")
		s.awaitWhole()
	})

	s.withoutRefusal("a return after the confirmation", func() {
		s.pushMinor(old, "1.36", "2h")
		s.awaitRolledBack(`has confirmed 1\.37`)
		s.awaitKubernetes(s.nodes, "37", "37")
	})
	time.Sleep(time.Minute) // a quick site would make its short promises now
	s.awaitPromises("12s")
	s.wantAllSales()
	if after := s.workloads(); after != before {
		t.Errorf("after the upgrades the shop has\n%s\nand before it had\n%s", after, before)
	}
}

func (s *shop) pushMinor(o offered, kubernetes, confirmAfter string) {
	s.t.Helper()
	metadata := fmt.Sprintf("name: atoll, annotations: {atoll.dev/kubernetes: %q, atoll.dev/confirm-after: %s}", kubernetes, confirmAfter)
	s.work.commit("atoll "+o.version, map[string]string{
		"apps/atoll/app.yaml":             "strategy: {progressDeadline: 20m}\n",
		"apps/atoll/cluster-version.yaml": strings.Replace(o.app()["atoll/cluster-version.yaml"], "name: atoll", metadata, 1),
	})
	s.release = s.work.push()
}

func (s *shop) awaitRolledBack(cause string) {
	s.t.Helper()
	s.hubSays("rolled back.*"+cause, "fleet", "why", shopName, "--app", "atoll")
	s.awaitOutput(s.nodes[:1], "atoll kubectl get clusterversion atoll", " True ")
}

// withoutUpgrade returns the nodes that have never begun an upgrade.
func (s *shop) withoutUpgrade() []*lab.Node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *lab.Node) bool {
		_, err := n.Exec(s.t.Context(), "ls", "/var/lib/atoll/upgrade/record.json")
		return err == nil
	})
}

// awaitKubernetes waits for the minor of each node's API server, and for the one that it emulates.
func (s *shop) awaitKubernetes(nodes []*lab.Node, minor, emulated string) {
	s.t.Helper()
	// A server that is starting passes requests on to another, hence the status.
	s.awaitOutput(nodes, "atoll status >/dev/null && atoll kubectl get --raw /version",
		fmt.Sprintf(`(?s)"minor": "%s".*"emulationMinor": "%s"`, minor, emulated))
	s.logf("%d servers run 1.%s as 1.%s", len(nodes), minor, emulated)
}

func (s *shop) awaitOutput(nodes []*lab.Node, script, pattern string) {
	s.t.Helper()
	for _, n := range nodes {
		eventually(s.t, 8*time.Minute, fmt.Sprintf("`%s` on %s with %q", script, n.Name(), pattern), func() error {
			out, err := n.Exec(s.t.Context(), "sh", "-c", script)
			if err != nil || !regexp.MustCompile(pattern).MatchString(out) {
				time.Sleep(time.Second) // each attempt starts a large binary
				return errors.Join(err, errors.New(out))
			}
			return nil
		})
	}
}

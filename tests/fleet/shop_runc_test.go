package fleet_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// 0.5 may have today's runc. So a wrapper in the bundle of 0.5 gives an older version, and leaves the rest to runc.
const ageRunc = `for runc in $(cat /run/atoll/containerd/*.task/k8s.io/*/shim-binary-path | sed 's/containerd-shim-runc-v2/runc\n/g' | sort -u); do
	mv $runc $runc.real
	printf '#!/lab/bin/sh\n[ "$1" = --version ] && echo runc version 1.0.0 || exec %s.real "$@"\n' $runc >$runc
	chmod +x $runc
done`

func TestShopCountsPodsOnAnOlderRunc(t *testing.T) {
	tier.Soak(t, 12*time.Minute, tier.FifthRelease)
	binaries := t.TempDir()
	options := shopOptions{binary: releases.V05.Binary(t), plainDisks: true, hubFlags: []string{"--binaries=" + binaries}}
	options.beforeStart = func(n *lab.Node) {
		allowHostUpdates(t, n)
		noError(t, n.WriteFile("/etc/update", []byte("#!/lab/bin/sh\necho run >>/etc/update-runs\n"), 0o755))
	}
	today := offeredBinary(t, binary(t))
	today.putInto(t, binaries)
	s := openShop(t, options)
	s.hub.stop(syscall.SIGTERM)
	s.hub.binary = binary(t)
	s.hub.start()
	s.awaitTrading(shopName)
	for _, n := range s.nodes {
		out, err := n.Exec(t.Context(), "sh", "-c", ageRunc)
		if err != nil {
			t.Fatalf("%s: %v", out, err)
		}
	}
	s.releaseVersion("the upgrade of the shop", today)

	nodes := strings.Fields(s.on(s.nodes[0], "kubectl", "get", "pods", "-A", "--field-selector", "status.phase=Running",
		"-o", "jsonpath={.items[*].spec.nodeName}"))
	podsOn := map[string]int{}
	for _, name := range nodes {
		podsOn[name]++
	}
	database := s.databaseNode(s.nodes[0])
	expectMatch(t, s.statusOf(database), fmt.Sprintf(`an older runc.* still runs %d pod`, podsOn[database.Hostname()]))
	total := fmt.Sprintf("An older runc still runs %d pods on %d nodes", len(nodes), len(podsOn))
	eventually(t, 2*time.Minute, "the hub's count", func() error {
		out, notes, err := s.hub.try("fleet", "host", "list", "--reboot-pending")
		if err != nil || !strings.Contains(notes, total) {
			return fmt.Errorf("want %q: %s%s: %w", total, out, notes, err)
		}
		s.logf("%s%s", out, notes)
		return nil
	})

	reboots := 0
	out, err := s.updateHosts(func(n *lab.Node) {
		reboots++
		noError(t, n.Stop(t.Context()))
		s.kill(n)
		s.start(n)
	})
	noError(t, err)
	expectMatch(t, out, "1 of 1 site updated")
	if reboots != len(podsOn) {
		t.Errorf("%d nodes rebooted, want the %d that ran pods", reboots, len(podsOn))
	}
	s.wantHostsSettled(3)
	for _, n := range s.nodes {
		if status := s.statusOf(n); strings.Contains(status, "runc") {
			t.Errorf("after the update:\n%s", status)
		}
	}
	s.awaitSelling()
	s.wantAllSales()
}

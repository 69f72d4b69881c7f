package site_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestAnAgentTakesARemovedServersName(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	s := newShop(t, 3, lab.Options{Images: []string{}})
	all := s.site.Nodes()
	server, n := all[0], all[2]
	s.start(t, all...)
	s.awaitReady(t, 3*time.Minute, all...)
	warnings := try(t, server, "atoll", "kubectl", "get", "events", "-A", "--field-selector", "type=Warning")
	t.Logf("the warnings of a new site:\n%s", warnings)
	if strings.Contains(warnings, "InvalidDiskCapacity") || strings.Contains(warnings, "ManifestFailed") {
		t.Error("a healthy site has false warnings")
	}
	if started := try(t, server, "atoll", "kubectl", "get", "events", "--field-selector", "source=kubelet"); !strings.Contains(started, "Starting") {
		t.Errorf("the kubelet's events: %s", started)
	}

	// The machine is back at once, so the site never takes its address for dead.
	must(t, n.Blank(within(t, time.Minute, "a new disk")))
	must(t, n.Configure(func(c *lab.Config) { c.Role = "agent" }))
	must(t, n.PowerOn(within(t, 30*time.Second, "power")))
	eventually(t, time.Minute, "the removal", func(ctx context.Context) error {
		_, err := server.Exec(ctx, "atoll", "member", "remove", "--yes", n.Hostname())
		return err
	})
	removed := time.Now()
	s.start(t, n)
	eventually(t, 2*time.Minute, "a Ready agent with the server's name", func(context.Context) error {
		const look = `jsonpath={.status.conditions[?(@.type=="Ready")].status} {.metadata.labels.node-role\.kubernetes\.io/control-plane}`
		if out := try(t, server, "atoll", "kubectl", "get", "node", n.Hostname(), "-o", look); strings.TrimSpace(out) != "True" {
			return fmt.Errorf("its node: %s", out)
		}
		return nil
	})
	t.Logf("the agent is Ready %s after the removal", time.Since(removed).Round(time.Second))
}

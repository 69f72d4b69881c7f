package site_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const oneCopyClass = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: one-copy}
provisioner: ` + api.DriverName + `
parameters: {minimumCopies: "1"}
`

// A shop starts with one node and local volumes, and ends up on a last survivor with every sale that it ever made.
func TestVolumesFromOneNodeToTheLast(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	s := newDatabaseSite(t)
	n1, n2, n3 := s.all[0], s.all[1], s.all[2]
	must(t, n1.Configure(func(c *lab.Config) { c.Args = nil }))
	s.start(t, n1)
	s.awaitReady(t, time.Minute, n1)
	app := salesApp()
	app.Class = "local-path"
	sales := s.deploy(t, app)

	step(t, "local-path claims are migrated", func(t *testing.T) {
		for _, container := range []string{"postgres", "sqlite"} {
			_, err := n1.Exec(within(t, 3*time.Minute, "the migration"), "atoll", "volume", "migrate", "default/"+app.Claim(container), "--yes")
			must(t, err)
			sales.verify(t)
		}
		sales.awaitVolumes(t, n1, "mounted with one copy", func(v api.Volume) bool { return v.Mounted && len(v.Copies) == 1 })
	})
	step(t, "the only node loses power", func(t *testing.T) {
		sales.cut(t, n1)
		s.start(t, n1)
		sales.verify(t)
		s.awaitReady(t, time.Minute, n1)
	})
	step(t, "the site grows to three nodes under writes", func(t *testing.T) {
		old := sales.connect(t, s.lan, n1)
		token := strings.TrimSpace(on(t, n1, "atoll", "token", "site"))
		for _, n := range s.all[1:] {
			must(t, n.Configure(func(c *lab.Config) { c.Args = []string{"--token", token} }))
		}
		s.start(t, n2, n3)
		s.awaitReady(t, 2*time.Minute, s.all...)
		s.awaitVoters(t, time.Minute, n1, "n1", "n2", "n3")
		sales.awaitHealthy(t)
		old.wantOpen(t)
	})
	step(t, "the writer and another node are lost at once, and the third is recovered", func(t *testing.T) {
		sales.cut(t, n1, n2)
		wantStatus(t, 2*time.Minute, n3, "atoll member recover --last-survivor")
		recoverSurvivor(t, s, n3)
		// Upstream alone would leave the pod on its lost node for more than four minutes.
		t.Logf("the survivor commits %.1f s after its start", sales.awaitCommits(t, 90*time.Second, time.Now()).Seconds())
		sales.verify(t)
	})
	step(t, "two blank nodes join the survivor", func(t *testing.T) {
		for _, n := range s.all[:2] {
			must(t, n.Blank(within(t, time.Minute, "the replacement")))
			config, err := n3.Configured()
			must(t, err)
			must(t, n.Configure(func(c *lab.Config) { c.Args = config.Args }))
		}
		s.start(t, n1, n2)
		s.awaitReady(t, 3*time.Minute, s.all...)
		s.awaitVoters(t, time.Minute, n3, "n1", "n2", "n3")
		sales.awaitHealthy(t)
	})

	app.Name, app.Class, app.Port, app.Prefer = "till", "one-copy", app.Port+2, n3.Hostname()
	apply(t, n3, oneCopyClass)
	till := s.deploy(t, app)
	step(t, "with two nodes lost in turn, only the class with minimumCopies 1 commits", func(t *testing.T) {
		for _, d := range []*databases{sales, till} {
			if writer, _ := d.awaitHealthy(t); writer != n3 {
				t.Fatalf("%s runs on %s", d.app.Name, writer.Name())
			}
		}
		stopping, going := sales.connect(t, s.lan, n3), till.connect(t, s.lan, n3)
		till.cut(t, n1)
		sales.awaitDropped(t, n3, n1)
		till.awaitDropped(t, n3, n1)
		awaitPromiseWithdrawn(t, n3)
		stopping.wantOpen(t)
		till.cut(t, n2)
		stopping.wantRefused(t, 20*time.Second)
		going.wantOpen(t)
		wantStatus(t, time.Minute, n3, "writes are stopped")
	})
	step(t, "member recover lets both commit", func(t *testing.T) {
		recoverSurvivor(t, s, n3)
		sales.finish(t, n3)
		till.finish(t, n3)
	})
}

func recoverSurvivor(t *testing.T, s *databaseSite, n *lab.Node) {
	t.Helper()
	must(t, n.Stop(within(t, time.Minute, "stopping atoll")))
	on(t, n, "atoll", "member", "recover", "--last-survivor", "--yes")
	s.start(t, n)
}

// awaitPromiseWithdrawn waits until a node would no longer freeze its pods when it loses the majority.
func awaitPromiseWithdrawn(t *testing.T, n *lab.Node) {
	t.Helper()
	eventually(t, 2*time.Minute, n.Name()+" withdrawing its promise", func(ctx context.Context) error {
		out, err := n.Exec(ctx, "atoll", "kubectl", "get", "node", n.Hostname(), "-o", `jsonpath={.metadata.annotations.atoll\.dev/freezes-after}`)
		if err == nil && out != "" {
			sleep(t, time.Second)
			return fmt.Errorf("it freezes them after %s", out)
		}
		return err
	})
}

package fleet_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/tests/lab"
)

// Each operation here has a step that orders it and returns at once, and one that awaits its end. All can be repeated.

// withOperations prepares a shop's hub for upgrades, and its first nodes for host updates.
func withOperations(t *testing.T, o shopOptions) shopOptions {
	o.hubFlags = append(o.hubFlags, "--binaries="+t.TempDir())
	o.beforeStart = func(n *lab.Node) { allowHostUpdates(t, n) }
	return o
}

// prepareHostUpdates is for blank nodes, before their start.
func (s *shop) prepareHostUpdates(nodes ...*lab.Node) {
	for _, n := range nodes {
		allowHostUpdates(s.t, n)
	}
}

// orderUpgrade pushes a version that the shop has not had, of which there are nine.
func (s *shop) orderUpgrade() (version string) {
	s.t.Helper()
	var dir string
	for _, flag := range s.hub.flags {
		if value, ok := strings.CutPrefix(flag, "--binaries="); ok {
			dir = value
		}
	}
	earlier, err := os.ReadDir(dir)
	noError(s.t, err)
	next := renumbered(offeredBinary(s.t, binary(s.t)), 1+len(earlier)%9)
	next.putInto(s.t, dir)
	s.work.commit("atoll "+next.version, map[string]string{
		"apps/atoll/app.yaml":             "strategy: {progressDeadline: 20m}\n",
		"apps/atoll/cluster-version.yaml": next.app()["atoll/cluster-version.yaml"],
	})
	s.release = s.work.push()
	return next.version
}

// renumbered returns the same binary under another major version, of one digit.
func renumbered(o offered, major int) offered {
	next := offered{version: fmt.Sprint("v", major, o.version[2:])}
	next.file = bytes.ReplaceAll(o.file, []byte(o.version), []byte(next.version))
	next.runs = sha256.Sum256(next.file)
	return next
}

func (s *shop) awaitUpgrade(version string) {
	s.t.Helper()
	s.awaitOperation("the upgrade to "+version, func() error {
		for _, n := range s.nodes {
			if out, err := n.Exec(s.t.Context(), "atoll", "version"); err != nil || !strings.Contains(out, version) {
				return errors.Join(err, fmt.Errorf("%s has %.60s", n.Hostname(), out))
			}
		}
		return nil
	})
}

// orderHostUpdate orders an update that reboots every node.
func (s *shop) orderHostUpdate() (name string) {
	s.t.Helper()
	name = fmt.Sprint("patches-", time.Now().UnixMilli())
	const update = "{apiVersion: %s, kind: HostUpdate, metadata: {name: %s}, spec: {site: %s, reason: patches}}"
	s.hub.kubectl("create", "-f", write(s.t, fmt.Sprintf(update, api.GroupVersion, name, shopName)))
	return name
}

func (s *shop) awaitHostUpdate(name string) {
	s.t.Helper()
	s.awaitOperation("host update "+name, func() error {
		site, err := s.atHub()
		switch u := site.Status.HostUpdate; {
		case u == nil || u.Name != name:
			return errors.Join(err, errors.New("the site has no order"))
		case u.State == hosts.Failed:
			s.t.Fatalf("the host update has failed: %s", u.Message)
		case u.State != hosts.Updated:
			return errors.New(u.State + ": " + u.Message)
		}
		return nil
	})
}

const stocktakingJob = `apiVersion: batch/v1
kind: Job
metadata: {name: stocktaking, namespace: shop}
spec:
  template:
    spec:
      containers: [{name: count, image: "%s/shop/db:1", command: [/bin/sh, -ec, "sleep %.0f; echo counted"]}]
`

// orderRun starts a run that takes a while, on any node.
func (s *shop) orderRun(takes time.Duration) (name string) {
	s.t.Helper()
	name = fmt.Sprint("stocktaking-", time.Now().UnixMilli())
	job := manifestFile(s.t, fmt.Sprintf(stocktakingJob, s.hub.address, takes.Seconds()))
	s.hub.atoll("fleet", "run", "-f", job, "--site", shopName, "--name", name, "--detach")
	return name
}

func (s *shop) awaitRun(name string) {
	s.t.Helper()
	s.awaitOperation("run "+name, func() error {
		if run := s.hub.awaitRun(name, "its state", func(runView) bool { return true }); !runEnded(run) {
			return fmt.Errorf("%v", run.Counts)
		}
		return nil
	})
	expectMatch(s.t, s.hub.atoll("fleet", "run", "show", name), shopName+` +Succeeded +0 .*counted`)
}

// awaitOperation logs each new reason to wait. It also serves reboots, since a host update may have the turn.
func (s *shop) awaitOperation(what string, ended func() error) {
	s.t.Helper()
	var last string
	eventually(s.t, 15*time.Minute, what, func() error {
		s.serveReboots()
		err := ended()
		if err == nil {
			return nil
		}
		if err.Error() != last {
			last = err.Error()
			s.logf("%s: %s", what, last)
		}
		time.Sleep(2 * time.Second)
		return err
	})
	s.logf("%s has ended", what)
}

// serveReboots plays init and firmware for the nodes that have run their reboot command.
func (s *shop) serveReboots() {
	s.t.Helper()
	for _, n := range s.nodes {
		if _, err := n.Exec(s.t.Context(), "rm", "/run/reboot-asked"); err == nil {
			s.logf("%s reboots", n.Hostname())
			noError(s.t, n.Stop(s.t.Context()))
			s.kill(n)
			time.Sleep(25 * time.Second) // long enough for NodeDown
			s.start(n)
		}
	}
}

package fleet_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// movingSite is a server and an agent, with ledgers that all hold the same sales.
type movingSite struct {
	t       *testing.T
	lab     *lab.Lab
	nodes   []*lab.Node
	ledgers []counter
	sold    []string
}

// TestMovedDataDirectory copies the data directories of a site that release 0.4 has set up, and then moves them.
func TestMovedDataDirectory(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.FourthRelease)
	l := lab.New(t, lab.Options{Binary: releases.V04.Binary(t), Nodes: 2, RestartAfter: time.Second})
	s := &movingSite{t: t, lab: l, nodes: l.Site(1).Nodes()}
	server, agent := s.nodes[0], s.nodes[1]
	ctx, cancel := lab.Within(5*time.Minute, "the site")
	defer cancel()
	noError(t, l.Up(ctx))
	s.addLedger("local", "local-path", server)
	s.addLedger("replicated", "replicated", server)
	s.addLedger("agent", "local-path", agent)
	s.sell("apples")

	// The agent's copy of its volume is incomplete.
	s.relocate("/srv/copy", "cp -a /var/lib/atoll /srv/copy; rm -f /srv/copy/storage/*_agent/sales")
	s.sell("bread")
	s.await(server, "grep bread /srv/copy/storage/*/sales && ! grep bread /var/lib/atoll/storage/*/sales")
	s.await(agent, "atoll status >/tmp/status; cat /tmp/status; grep -q 'stays in /var/lib/atoll/' /tmp/status")

	s.relocate("/srv/moved", `mv /srv/copy /srv/moved
if [ -d /srv/moved/server/db ]; then rm -r /var/lib/atoll; else cp -a /var/lib/atoll/storage/. /srv/moved/storage; fi`)
	s.sell("cheese")
	s.await(agent, "rm -r /var/lib/atoll")
	for _, n := range s.nodes {
		s.await(n, "grep cheese /srv/moved/storage/*/sales && test ! -e /var/lib/atoll -a ! -e /srv/copy")
		s.await(n, "atoll status >/tmp/status; cat /tmp/status; grep -q OK /tmp/status && ! grep 'volume pvc-.* \\(stays\\|has no dir\\|has lost\\)' /tmp/status")
	}

	s.await(server, "atoll volume migrate default/local --yes 2>&1")
	s.sell("dates")
	s.await(server, "atoll kubectl delete --ignore-not-found deployment/agent pvc/agent")
	s.await(agent, "! ls /srv/moved/storage | grep pvc-")
}

func (s *movingSite) addLedger(name, class string, n *lab.Node) {
	app := servedApp{
		name: name, kind: "Deployment", service: name, port: 8101 + len(s.ledgers), nodePort: 30101 + len(s.ledgers),
		claim: "storageClassName: " + class + ", accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}",
	}
	pinned := "nodeSelector: {kubernetes.io/hostname: " + n.Hostname() + "}\n      securityContext: {fsGroup: 1000}\n      volumes:"
	applyOn(s.t, s.nodes[0], strings.Replace(app.manifests(), "volumes:", pinned, 1))
	s.ledgers = append(s.ledgers, counter{t: s.t, address: fmt.Sprintf("%s:%d", n.Address(), app.port)})
}

// sell adds a sale to each ledger, and checks that the earlier ones are there.
func (s *movingSite) sell(item string) {
	s.t.Helper()
	s.sold = append(s.sold, item)
	for _, ledger := range s.ledgers {
		ledger.sell(item)
		wantText(s.t, ledger.sales(), s.sold...)
	}
	s.t.Log("every ledger has", s.sold)
}

// relocate runs a script on each node while neither atoll nor pods run, and starts the binary under test in dir.
func (s *movingSite) relocate(dir, script string) {
	ctx, cancel := lab.Within(5*time.Minute, "the move to "+dir)
	defer cancel()
	noError(s.t, s.lab.Kill(ctx, s.nodes...))
	for _, n := range s.nodes {
		noError(s.t, errors.Join(n.SetBinary(binary(s.t)), n.PowerOn(ctx)))
		_, err := n.Exec(ctx, "sh", "-ec", script)
		noError(s.t, errors.Join(err, n.WriteFile("/etc/atoll/config.yaml", []byte("data-dir: "+dir+"\n"), 0o600)))
		noError(s.t, n.Start(ctx))
	}
}

func (s *movingSite) await(n *lab.Node, script string) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, script, func() error {
		out, err := onNode(s.t, n, "sh", "-c", script)
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		s.t.Logf("%s: %s\n%s", n.Name(), script, out)
		return nil
	})
}

package fleet_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/internal/releasedtest"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const certifiedScales = `apiVersion: v1
kind: Service
metadata: {name: scales, annotations: {atoll.dev/tls-secret: scales-tls}}
spec: {clusterIP: None}
`

const fifthFixtures = "../compat/testdata/" + string(releases.V05)

// TestRecordFifthRelease keeps the formats that the fifth release added.
func TestRecordFifthRelease(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	old := releases.V05.Binary(t)
	t.Run("rollouts", func(t *testing.T) {
		h := loopbackHub(t, old)
		h.hideHostName()
		b := openBusyHub(h)
		b.startRollouts()
		b.record(fifthFixtures + "/rollouts.tar.zst")
	})
	t.Run("shop", func(t *testing.T) { recordSearch(t, old, fifthFixtures+"/shop.tar.zst") })
}

// recordSearch keeps the data of a shop with an intermediate CA and an edited site file. The shop has retried a bad
// till and is taking the till back again, because only then do the records of a retry and of a search all exist.
func recordSearch(t *testing.T, binary, archive string) {
	options := shopOptions{binary: binary, oneNode: true, plainDisks: true, beforeHub: (*hubProcess).hideHostName}
	s, out := openShop(t, options), t.TempDir()
	n := s.nodes[0]
	keep := func(name, text string) { noError(t, os.WriteFile(filepath.Join(out, name), []byte(text), 0o600)) }

	s.work.commit("Halt at a failure", s.edited("fleet.yaml", "strategy: {", "strategy: {halt: {failures: 1}, "))
	s.awaitPassed(s.pushApp(s.work, "settings", map[string]string{
		"apps/settings/settings.yaml": s.settingsFile(options) + "  certificates: {issuer: hub}\n",
		"apps/scales/app.yaml":        "namespace: default\n",
		"apps/scales/service.yaml":    certifiedScales,
	}))
	s.awaitOutput(s.nodes, "atoll kubectl get secret scales-tls", "kubernetes.io/tls")
	keep("app-ca.json", s.on(n, "kubectl", "-n", "kube-system", "get", "secret", "atoll-app-ca", "-o", "json"))
	keep("app-root.crt", s.appRoot())

	s.work.commit("Label the shop", s.edited("sites/shop.yaml", "timeZone:", "labels: {format: small}\ntimeZone:"))
	s.work.push()

	badTill := map[string]string{"apps/till/till.yaml": fmt.Sprintf(shopTill, s.hub.address, "2-wrong")}
	till := s.pushApp(s.work, "till", badTill)
	s.awaitHalted(till, stoppedTheTrade)
	s.hub.atoll("fleet", "rollout", "retry", "--reason", "a fixture", till.rollout)
	eventually(t, 4*time.Minute, "the rollback of the retried till", func() error {
		a := s.appsAtHub()["till"]
		if !a.is(wire.StateProgressing) || !strings.HasPrefix(a.Text, "rolling back: "+stoppedTheTrade) {
			return errors.New(a.String())
		}
		return nil
	})
	recordDatastore(t, n, filepath.Join(out, "datastore"))
	s.hub.atoll("hub", "backup", "--data-dir", s.hub.dir, "--skip-images", "--to", filepath.Join(out, "hub.backup"))
	packFixture(t, out, archive)
}

// record keeps the hub's data with the identities of its simulated sites, for reopenBusyHub.
func (b *busyHub) record(archive string) {
	t, out := b.t, b.t.TempDir()
	identities := map[string]enrol.Identity{}
	for _, ring := range b.rings {
		maps.Copy(identities, ring.Identities())
	}
	recordJSON(t, filepath.Join(out, "identities.json"), identities)
	recordJSON(t, filepath.Join(out, "rollouts.json"), b.rollouts())
	recipient := b.atoll("fleet", "secret", "recipient", "--team", "loyalty")
	noError(t, os.WriteFile(filepath.Join(out, "team-recipient"), []byte(recipient), 0o600))
	b.backUp(out)
	packFixture(t, out, archive)
	t.Log(b.atoll("fleet", "rollout", "list"))
}

func TestRolloutsOfTheFifthRelease(t *testing.T) {
	tier.Full(t, 20*time.Second)
	reopenBusyHub(t, releasedtest.Open(t, "cb6f6711/rollouts.tar.zst"))
}

// reopenBusyHub starts today's hub on a recorded one's data, and connects the same sites again. Neither that nor an
// unrelated push may change a rollout or an assignment.
func reopenBusyHub(t *testing.T, f releasedtest.Fixture) {
	var rollouts map[string]api.Rollout
	noError(t, json.Unmarshal(f.Read("rollouts.json"), &rollouts))
	b := &busyHub{hubProcess: loopbackHub(t, binary(t)), rings: map[string]*sim.Sim{}}
	b.atoll("hub", "restore", "--from", f.Path("hub.backup"), "--data-dir", b.dir)
	assigned := assignmentsIn(t, f.Path("hub.backup"))
	b.start()
	wantText(t, b.atoll("fleet", "secret", "recipient", "--team", "loyalty"), string(f.Read("team-recipient")))

	var identities map[string]enrol.Identity
	noError(t, json.Unmarshal(f.Read("identities.json"), &identities))
	client := enrol.Client{URL: b.url(), Roots: []byte(readText(t, b.caFile()))}
	for site, id := range identities {
		renewed, err := client.Renew(t.Context(), id) // the recorded certificates last for 90 days
		noError(t, err)
		id.Certificate = renewed.Certificate
		identities[site] = id
	}
	for ring, count := range busyRings {
		b.connect(ring, count, identities)
	}
	b.wantUnchangedByUpgrade(rollouts, assigned)

	b.platform = newWorktree(b.hubProcess, "bob")
	b.platform.git("pull", "-q", "hub", "main")
	b.pushUnrelated("v2", assigned)
}

package rekey

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/security/pki"
)

func (s *site) wantRekeyed() {
	s.Helper()
	status := s.status()
	shared, err := snapshot.SiteFiles(s.disks["n3"].DataDir) // so a key that is added there must be rekeyed too
	must(s, err)
	for _, stolen := range shared {
		if now := s.file("n1", stolen.Path); now == string(stolen.Data) || now != s.file("n2", stolen.Path) {
			s.Errorf("%s is unchanged, or differs between the servers", stolen.Path)
		}
	}
	token, err := readToken(s.disks["n1"].path(serverTokenFile))
	must(s, err)
	for _, name := range []string{"n1", "n2", "a1"} {
		d := s.disks[name]
		current, err := CurrentToken(d.DataDir, d.Agent, s.token)
		if err != nil || current.ID() != token.ID() || current.OfAgents() != d.Agent || s.ca(name) != status.ServerCA {
			s.Errorf("%s does not have the site's token and CA (%v)", name, err)
		}
	}
	if _, err := os.Stat(s.disks["a1"].path("server")); err == nil || len(s.deliveries["n3"]) > 0 {
		s.Error("the agent or the stolen server got the servers' keys")
	}
	_, oldKey, _ := strings.Cut(s.file("n3", "server/cred/encryption-config.json"), `"secret": `)
	if !strings.Contains(s.file("n1", "server/cred/encryption-config.json"), oldKey[:44]) ||
		!strings.HasSuffix(s.file("n1", snapshot.KeyFile), s.file("n3", snapshot.KeyFile)) {
		s.Error("the keys to old Secrets or snapshots are lost")
	}
	if nodes, err := s.running["n1"].nodes(s.Context()); !slices.Equal(names(nodes), []string{"a1", "n1", "n2"}) {
		s.Errorf("the nodes are %v (%v)", nodes, err)
	}
	secrets, err := s.kube.CoreV1().Secrets("").List(s.Context(), metav1.ListOptions{})
	must(s, err)
	if len(secrets.Items) != 1 || len(secrets.Items[0].Data) != 0 {
		s.Errorf("old tokens remain: %v", secrets.Items)
	}
	pods, err := s.kube.CoreV1().Pods("").List(s.Context(), metav1.ListOptions{})
	must(s, err)
	if len(pods.Items) != 2 || !strings.HasSuffix(status.Todo[0], "shop/bare, shop/import") || s.snapshots == 0 {
		s.Errorf("%d pods, %d snapshots, and to do: %q", len(pods.Items), s.snapshots, status.Todo)
	}
}

func wantProblem(t *testing.T, err error, cause, try string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), cause) || !strings.Contains(remedy.Of(err), try) {
		t.Errorf("got %v with remedy %q, want %q and %q", err, remedy.Of(err), cause, try)
	}
}

func TestPowerCutAfterEveryEffect(t *testing.T) {
	run := func(t *testing.T, cutAt int) *site {
		s := newSite(t)
		s.cutAt = cutAt
		if err := s.start("first", "n3"); !errors.Is(err, errPower) {
			must(t, err)
		}
		s.runUntil(contract.Done)
		s.wantRekeyed()
		return s
	}
	for cut := range run(t, 0).effects {
		t.Run(fmt.Sprint(cut+1), func(t *testing.T) { t.Parallel(); run(t, cut+1) })
	}
}

func TestInstallResumesAtEveryFile(t *testing.T) {
	s := newSite(t)
	must(t, s.start("first", "n3"))
	s.runUntil(contract.RestartServers)
	d := s.disks["n2"]
	staged, err := d.read(stagedFile)
	must(t, err)
	if err := d.Commit(s.status().ServerCA); !errors.Is(err, ErrRestart) {
		t.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(staged.Files)) {
		must(t, errors.Join(os.RemoveAll(d.path(name)), os.Mkdir(d.path(name), 0o700))) // stops Install at this file
		wantProblem(t, d.Install(), "install the site's new keys", "start atoll again")
		must(t, os.Remove(d.path(name)))
	}
	s.boot("n2")
	s.runUntil(contract.Done)
	s.wantRekeyed()
}

func TestRefusals(t *testing.T) {
	s := newSite(t)
	_, err := s.running["n1"].Plan(t.Context(), []string{"n4"})
	wantProblem(t, err, `no node "n4", only a1, n1, n2, n3`, "correct the name")
	wantProblem(t, s.start("first"), "n3 cannot take new keys", "--without n3")
	wantProblem(t, s.start("first", "n2", "n3"), "n2 still runs", "disconnect")
	wantProblem(t, s.start("", "n3"), "malformed", "letters")
	_, err = s.running["n1"].Start(t.Context(), contract.Request{ID: "first", Without: []string{"n3"}, Members: s.servers[:2]})
	wantProblem(t, err, "differ from the list", "repeat")

	old := httptest.NewServer(http.NotFoundHandler())
	defer old.Close()
	s.failing["a1"] = Call(t.Context(), old.Client(), http.MethodGet, old.URL, nil, nil)
	wantProblem(t, s.start("first", "n3"), "version", "upgrade a1")
	if s.effects != 0 {
		t.Errorf("refused requests had %d effects", s.effects)
	}

	delete(s.failing, "a1")
	must(t, errors.Join(s.start("first", "n3"), s.start("first", "n3")))
	wantProblem(t, s.start("second", "n3"), "another rekey", "wait")
}

func TestOnlyListedNodesGetKeys(t *testing.T) {
	s := newSite(t)
	must(t, s.start("first", "n3"))
	s.runUntil(contract.DistributeKeys)
	s.join("late", false) // with the old token
	s.disks["late"] = s.disks["n3"]

	agent := s.disks["a1"]
	s.disks["a1"] = s.disks["n3"]
	s.round()
	if got := s.status().Waiting; !strings.Contains(got, "a1 answers with another key") || len(s.deliveries) > 0 {
		t.Errorf("waiting for %q after %d deliveries", got, len(s.deliveries))
	}
	s.disks["a1"] = agent

	s.runUntil(contract.PublishCAs)
	if len(s.servers) != 2 || len(s.deliveries["late"]) > 0 {
		t.Errorf("the servers are %v, and the late one got %d deliveries", s.servers, len(s.deliveries["late"]))
	}
	wantProblem(t, s.disks["n3"].Stage(s.deliveries["n2"][0]), "decrypt", "")
}

func TestFormerLeaderCannotOverwriteStagedKeys(t *testing.T) {
	s := newSite(t)
	must(t, s.start("first", "n3"))
	s.runUntil(contract.DistributeKeys)
	s.cutAt = s.effects + 3 // the delivery to a1
	s.round()
	_, err := s.running[s.leader].Reconcile(t.Context())
	must(t, err)
	wantProblem(t, s.disks["a1"].Stage(s.deliveries["a1"][0]), "later attempt", "")
}

func TestRestoredSiteRemovesNobody(t *testing.T) {
	s := newSite(t)
	must(t, s.start("first", "n3"))
	s.servers[0].Key, s.running["n1"].cfg.Key = "restored", "restored"
	if s.round(); len(s.servers) != 3 || s.status().Remedy != "start a new rekey" {
		t.Errorf("the servers are %v, and the status is %+v", s.servers, s.status())
	}
}

func TestStuckRekeyIsReportedAndCanBeReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		problem := func() error { return errors.Join(s.running["n2"].Problems()...) }
		must(t, s.start("first", "n3"))
		s.runUntil(contract.RestartServers)
		s.failing["a1"] = errPower
		s.runUntil(contract.RestartAgents)
		s.round()
		wantProblem(t, problem(), "under way, at step restart-agents", "--status")
		time.Sleep(stuckAfter + time.Second)
		s.round()
		wantProblem(t, problem(), "stuck at step restart-agents: node a1", "--without a1")

		first := s.ca("n2")
		must(t, s.start("second", "n3", "a1"))
		s.runUntil(contract.Done)
		s.round()
		must(t, problem())
		token, err := CurrentToken(s.disks["n2"].DataDir, false, s.token)
		if err != nil || token.Full()+"\n" != s.file("n1", serverTokenFile) || s.ca("n2") == first {
			t.Errorf("n2 does not have the second rekey's token and CA (%v)", err)
		}
	})
}

func TestAgentSwitchesWhenAServerHas(t *testing.T) {
	s := newSite(t)
	must(t, s.start("first", "n3"))
	s.runUntil(contract.RestartServers)
	s.failing["a1"] = errPower
	s.runUntil(contract.RestartAgents)
	reconcile := func(node string) error {
		file := pki.PathsIn(s.disks[node].DataDir).APIServer
		pair, err := tls.LoadX509KeyPair(file, file)
		must(t, err)
		api := httptest.NewUnstartedServer(nil)
		api.TLS, api.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{pair}}, log.New(io.Discard, "", 0)
		api.StartTLS()
		defer api.Close()
		agent := Agent{Disk: s.disks["a1"], Servers: func() []string { return []string{api.Listener.Addr().String()} }}
		wantProblem(t, errors.Join(agent.Problems()...), "under way", "atoll status")
		_, err = agent.Reconcile(t.Context())
		return err
	}
	must(t, reconcile("n3"))
	if err := reconcile("n1"); !errors.Is(err, ErrRestart) {
		t.Errorf("with a server that has switched: %v", err)
	}
}

func FuzzDeliveredKeys(f *testing.F) {
	s := newSite(f)
	must(f, s.start("first", "n3"))
	s.runUntil(contract.RestartServers)
	for _, name := range []string{"n2", "a1"} {
		k, err := s.disks[name].unseal(s.deliveries[name][0].Sealed)
		must(f, err)
		data, err := json.Marshal(k)
		must(f, err)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var k keys
		if json.Unmarshal(data, &k) != nil {
			return
		}
		for _, name := range []string{"n2", "a1"} {
			if j, err := s.disks[name].render(k); err == nil && fingerprint(j.ServerCA) == "" {
				t.Errorf("%s accepts keys without a CA", name)
			}
		}
	})
}

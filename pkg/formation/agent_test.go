package formation_test

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/security/pki"
)

type member struct {
	*formation.Agent
	dir   string
	now   atomic.Pointer[time.Time]
	addr  atomic.Pointer[netip.Addr]
	log   *lockedBuffer
	heard atomic.Int32 // changes of the cluster
}

// newMember prepares the agent a1 of a site, with files in dir.
func newMember(t testing.TB, url string, tok pki.Token, dir string) *member {
	t.Helper()
	m := &member{dir: dir, log: &lockedBuffer{}}
	now, addr := time.Now(), netip.MustParseAddr("192.0.2.50")
	m.now.Store(&now)
	m.addr.Store(&addr)
	m.Agent = formation.NewAgent(formation.AgentConfig{
		DataDir: dir, Server: url, Token: tok, NodeName: "a1",
		Addresses: func() []netip.Addr { return []netip.Addr{*m.addr.Load()} },
		Clock:     &pki.Clock{Now: func() time.Time { return *m.now.Load() }},
		OnCluster: func(formation.Cluster) { m.heard.Add(1) },
	}, slog.New(slog.NewTextHandler(m.log, nil)))
	return m
}

func (m *member) serial(t testing.TB) string {
	t.Helper()
	cert, err := pki.ReadCertificate(pki.PathsIn(m.dir).KubeletClient)
	if err != nil {
		t.Fatal(err)
	}
	return cert.SerialNumber.String()
}

func (m *member) key(t testing.TB) string {
	t.Helper()
	data, err := os.ReadFile(pki.PathsIn(m.dir).KubeletClient)
	if err != nil {
		t.Fatal(err)
	}
	_, key, _ := strings.Cut(string(data), "-----BEGIN EC")
	return key
}

func mustJoin(t testing.TB, m *member) formation.Cluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	c, err := m.Join(ctx)
	if err != nil {
		t.Fatalf("%v\n%s", err, m.log)
	}
	return c
}

func TestAgentJoinsAndStartsAgainWithoutAServer(t *testing.T) {
	s := startSite(t)
	dir := t.TempDir()
	first := newMember(t, s.url, s.agent, dir)
	c := mustJoin(t, first)
	if c.Domain != "cluster.local" {
		t.Errorf("%+v", c)
	}
	serial := first.serial(t)
	if err := s.stop(); err != nil {
		t.Fatal(err)
	}
	second := newMember(t, s.url, pki.Token{}, dir) // a token is not needed any more
	if again := mustJoin(t, second); again.APIServers[0] != c.APIServers[0] {
		t.Errorf("%+v", again)
	}
	if second.serial(t) != serial {
		t.Error("joined again")
	}
	if _, bad := second.Problem(); bad {
		t.Error("a problem without a cause")
	}
	for _, secret := range []string{s.agent.Secret(), read(t, pki.PathsIn(dir).NodePassword)} {
		if strings.Contains(first.log.String()+second.log.String(), strings.TrimSpace(secret)) {
			t.Error("a secret is in the log")
		}
	}
}

func read(t testing.TB, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestAgentWaitsForItsServer(t *testing.T) {
	s := startSite(t)
	s.kube.down.Store(true)
	m := newMember(t, s.url, s.agent, t.TempDir())
	joined := make(chan error, 1)
	go func() { _, err := m.Join(t.Context()); joined <- err }()
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if p, bad := m.Problem(); bad {
			if !strings.Contains(p.Text, "not ready") || p.Remedy == "" {
				t.Errorf("problem %+v", p)
			}
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("no problem is shown")
		}
	}
	s.kube.down.Store(false)
	select {
	case err := <-joined:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("does not join")
	}
	if p, bad := m.Problem(); bad {
		t.Errorf("the problem stays: %+v", p)
	}
}

func TestAgentThatIsRefusedSaysSoAndStops(t *testing.T) {
	s := startSite(t)
	isRefused(t, newMember(t, s.url, token(t, "wrong-token"), t.TempDir()), "not one of this site")

	m := newMember(t, s.url, s.agent, t.TempDir()) // is off for two years, its Node is deleted, and nobody brings a token
	mustJoin(t, m)
	s.kube.change(t, formation.PasswordSecret("a1"), nil)
	later(s, m, 2*365*24*time.Hour)
	renewServer(t, s)
	again := newMember(t, "", pki.Token{}, m.dir)
	again.now.Store(m.now.Load())
	isRefused(t, again, "no token")
}

// failToJoin runs Join until the agent reports a problem, and for retryFor after that.
func (m *member) failToJoin(t *testing.T, retryFor time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() {
		defer cancel()
		for retry.Sleep(ctx, 10*time.Millisecond) {
			if _, bad := m.Problem(); bad {
				retry.Sleep(ctx, retryFor)
				return
			}
		}
	}()
	if _, err := m.Join(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Join returned %v", err)
	}
}

// isRefused checks that a node tries more than once to join, and says once why it cannot.
func isRefused(t *testing.T, m *member, why string) {
	t.Helper()
	m.failToJoin(t, 1500*time.Millisecond) // the first retry comes within a second
	if p, bad := m.Problem(); !bad || !strings.Contains(p.Text, why) || p.Remedy == "" {
		t.Errorf("problem %+v", p)
	}
	if n := strings.Count(m.log.String(), "level=WARN"); n != 1 {
		t.Errorf("%d warnings about one failure:\n%s", n, m.log)
	}
}

func TestAgentWithNothing(t *testing.T) {
	m := newMember(t, "https://127.0.0.1:1", pki.Token{}, t.TempDir())
	m.failToJoin(t, 0)
	if p, bad := m.Problem(); !bad || !strings.Contains(p.Remedy, "--token") {
		t.Errorf("problem %+v", p)
	}
}

// An agent was cut off for so long that a new machine got its name. Its certificate is good for months, but it must not go on as that node.
func TestAgentWhoseNameIsAnothersGivesItUp(t *testing.T) {
	for name, do := range map[string]func(m *member) error{
		"asks for facts": func(*member) error { return nil },
		"joins again":    func(m *member) error { return os.Remove(pki.PathsIn(m.dir).KubeProxy) },
	} {
		t.Run(name, func(t *testing.T) {
			s := startSite(t)
			m := newMember(t, s.url, s.agent, t.TempDir())
			mustJoin(t, m)
			if err := m.Keeper().Ensure(t.Context()); err != nil {
				t.Fatal(err)
			}
			if m.gaveUp(t, 100*time.Millisecond) {
				t.Fatal("it gives up its own name")
			}
			s.kube.change(t, formation.PasswordSecret("a1"), nil)
			if err := errors.Join(s.secrets.Claim(t.Context(), "a1", passwordB), do(m)); err != nil {
				t.Fatal(err)
			}
			if err := m.Keeper().Ensure(t.Context()); !errors.Is(err, formation.ErrNameTaken) {
				t.Errorf("it hears %v", err)
			}
			if !m.gaveUp(t, time.Minute) {
				t.Error("it goes on as a node that another machine is")
			}
			again := newMember(t, s.url, s.agent, m.dir)
			again.failToJoin(t, 0)
			if p, bad := again.Problem(); !bad || !strings.Contains(p.Text, "taken by another machine") {
				t.Errorf("after the next start it says %+v", p)
			}
		})
	}
}

func (m *member) gaveUp(t testing.TB, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	return errors.Is(m.KeepName(ctx), formation.ErrNameTaken)
}

// A machine that was replaced while it was off, or while it was cut off, is no second node of that name once it can hear from its site.
func TestAgentThatWasReplacedHearsSoAtOnce(t *testing.T) {
	s := startSite(t)
	m := newMember(t, s.url, s.agent, t.TempDir())
	mustJoin(t, m)
	s.kube.down.Store(true)
	cutOff := newMember(t, s.url, s.agent, m.dir)
	mustJoin(t, cutOff)
	s.kube.down.Store(false)
	s.kube.change(t, formation.PasswordSecret("a1"), nil)
	if err := s.secrets.Claim(t.Context(), "a1", passwordB); err != nil {
		t.Fatal(err)
	}
	files := t.TempDir()
	if err := os.CopyFS(files, os.DirFS(m.dir)); err != nil {
		t.Fatal(err)
	}
	if _, err := newMember(t, "https://"+closedPort(t), s.agent, files).Join(t.Context()); !errors.Is(err, formation.ErrNameTaken) {
		t.Errorf("at its start it hears %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := cutOff.KeepName(ctx); !errors.Is(err, formation.ErrNameTaken) {
		t.Errorf("when it is back in touch it hears %v", err)
	}
}

// A person deletes the Node of an agent and starts it again. Its kubelet may register only when it has joined, so that must not wait for the Keeper.
func TestAgentThatWasDeletedJoinsAtItsStart(t *testing.T) {
	s := startSite(t)
	m := newMember(t, s.url, s.agent, t.TempDir())
	mustJoin(t, m)
	s.kube.change(t, formation.PasswordSecret("a1"), nil)
	for _, token := range []pki.Token{{}, s.agent} {
		mustJoin(t, newMember(t, s.url, token, m.dir))
		if known, err := s.secrets.Known(t.Context(), "a1", ""); err != nil || known != (token != pki.Token{}) {
			t.Errorf("with a token: %t; it is a member again: %t, %v", token != pki.Token{}, known, err)
		}
	}
}

// The site runs as two groups, and the server that was named to the agent belongs to the other one.
func TestAgentStaysWithItsGroup(t *testing.T) {
	s := startSite(t)
	dir := t.TempDir()
	mustJoin(t, newMember(t, s.url, s.agent, dir))
	const given = "https://192.0.2.9:6443"
	again := newMember(t, given, s.agent, dir)
	mustJoin(t, again)
	if got := again.Servers(); !slices.Equal(got, []string{s.url, given}) {
		t.Errorf("it uses %v", got)
	}
}

// Servers are replaced one after the other. An agent that asked for them twice a day would look for those that are gone.
func TestAgentHearsOfNewServersSoon(t *testing.T) {
	s := startSite(t)
	first := newMember(t, s.url, s.agent, t.TempDir())
	mustJoin(t, first)
	if err := s.stop(); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) { // whose clock begins in 2000
		m := newMember(t, s.url, pki.Token{}, first.dir)
		m.now.Store(first.now.Load())
		k := m.Keeper()
		if !k.Changed() {
			t.Error("it does not ask after its start")
		}
		if err := k.Ensure(t.Context()); err != nil {
			t.Fatal(err)
		}
		if k.Changed() {
			t.Error("it asks all the time")
		}
		time.Sleep(5 * time.Minute)
		if !k.Changed() {
			t.Error("five minutes later it does not ask again")
		}
	})
}

func TestAgentKeepsItsCertificates(t *testing.T) {
	day := 24 * time.Hour
	for _, row := range []struct {
		name   string
		do     func(t *testing.T, s *site, m *member)
		renew  bool // a new certificate
		rekey  bool // a new key
		fails  string
		member bool // still one afterwards
	}{
		{name: "nothing to do", do: func(*testing.T, *site, *member) {}, member: true},
		{name: "nothing to do, server gone", do: func(t *testing.T, s *site, _ *member) { _ = s.stop() }, member: true},
		{name: "244 days later", do: func(_ *testing.T, s *site, m *member) { later(s, m, 244*day) }, member: true},
		{name: "250 days later", do: func(_ *testing.T, s *site, m *member) { later(s, m, 250*day) }, renew: true, member: true},
		{name: "250 days later, server gone", do: func(_ *testing.T, s *site, m *member) { later(s, m, 250*day); _ = s.stop() }, fails: "cannot be reached", member: true},
		{name: "off for two years", do: func(t *testing.T, s *site, m *member) {
			later(s, m, 730*day)
			renewServer(t, s)
		}, renew: true, rekey: true, member: true},
		{name: "new address", do: func(_ *testing.T, _ *site, m *member) { a := netip.MustParseAddr("192.0.2.51"); m.addr.Store(&a) }, renew: true, member: true},
		{name: "rotation", do: func(t *testing.T, _ *site, m *member) {
			if err := pki.Rotate(m.dir); err != nil {
				t.Fatal(err)
			}
		}, renew: true, rekey: true, member: true},
		{name: "half a file", do: func(t *testing.T, _ *site, m *member) {
			f := pki.PathsIn(m.dir).KubeProxy
			if err := os.WriteFile(f, []byte(read(t, f)[:100]), 0o600); err != nil {
				t.Fatal(err)
			}
		}, renew: true, rekey: true, member: true},
		{name: "put out of the site", do: func(t *testing.T, s *site, _ *member) { s.kube.change(t, formation.PasswordSecret("a1"), nil) },
			renew: true, rekey: true, member: true}, // it has a valid token, so it comes back
		{name: "put out and renewing", do: func(t *testing.T, s *site, m *member) {
			later(s, m, 250*day)
			s.kube.change(t, formation.PasswordSecret("a1"), nil)
		}, renew: true, rekey: true, member: true},
		// As somebody who has taken the certificate alone.
		{name: "renewing without its password", do: func(t *testing.T, s *site, m *member) { later(s, m, 250*day); forgetPassword(t, m) },
			fails: "lost its password", member: true},
		{name: "the same, and put out", do: func(t *testing.T, s *site, m *member) {
			later(s, m, 250*day)
			forgetPassword(t, m)
			s.kube.change(t, formation.PasswordSecret("a1"), nil)
		}, renew: true, rekey: true, member: true},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := startSite(t)
			m := newMember(t, s.url, s.agent, t.TempDir())
			mustJoin(t, m)
			serial, key := m.serial(t), m.key(t)
			row.do(t, s, m)
			err := m.Keeper().Ensure(t.Context())
			if (err != nil) != (row.fails != "") || (err != nil && !strings.Contains(err.Error(), row.fails)) {
				t.Fatalf("error %v, want %q\n%s", err, row.fails, m.log)
			}
			if p, bad := m.Problem(); bad != (row.fails != "") || !strings.Contains(p.Text, row.fails) {
				t.Errorf("problem %+v", p)
			}
			if (m.serial(t) != serial) != row.renew || (m.key(t) != key) != row.rekey {
				t.Errorf("new certificate %v, want %v; new key %v, want %v\n%s", m.serial(t) != serial, row.renew, m.key(t) != key, row.rekey, m.log)
			}
			if pki.RotationAsked(m.dir) {
				t.Error("the wish for new keys is still there")
			}
			if why, err := pki.NodeValid(m.dir, "a1", []netip.Addr{*m.addr.Load()}, pki.Reading{Now: *m.now.Load(), Effective: *m.now.Load()}); row.member &&
				(err != nil || (why != "" && row.fails == "")) {
				t.Errorf("afterwards: %v, renew because %q", err, why)
			}
		})
	}
}

func forgetPassword(t *testing.T, m *member) {
	t.Helper()
	if err := os.Remove(pki.PathsIn(m.dir).NodePassword); err != nil {
		t.Fatal(err)
	}
}

// later moves the clocks of both sides.
func later(s *site, m *member, by time.Duration) {
	now := time.Now().Add(by)
	m.now.Store(&now)
	s.ahead.Store(int64(by))
}

// renewServer does what the Keeper of a server does in time.
func renewServer(t *testing.T, s *site) {
	t.Helper()
	if _, err := pki.Ensure(s.dir, pki.Subject{NodeName: "n1"}, s.clock, quiet); err != nil {
		t.Fatal(err)
	}
}

func TestRenewalOfSomebodyElse(t *testing.T) {
	s, other := startSite(t), startSite(t)
	m := newMember(t, s.url, s.agent, t.TempDir())
	mustJoin(t, m)
	keys, err := pki.NewNodeKeys()
	if err != nil {
		t.Fatal(err)
	}
	// The certificate says who asks; the same request with that of kube-proxy, of a server, or at another site is refused.
	bundle, err := formation.Renew(t.Context(), s.url, m.dir, keys, nil, nil)
	if err != nil || !strings.Contains(subjectOf(t, bundle.Certificates.KubeletClient), "system:node:a1") {
		t.Errorf("%v", err)
	}
	p := pki.PathsIn(m.dir)
	own := read(t, p.KubeletClient)
	for name, leaf := range map[string]string{"kube-proxy": p.KubeProxy, "kubelet serving": p.KubeletServing, "admin": pki.PathsIn(s.dir).Admin} {
		if err := os.WriteFile(p.KubeletClient, []byte(read(t, leaf)), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := formation.Renew(t.Context(), s.url, m.dir, keys, nil, nil); !errors.Is(err, formation.ErrCertificate) {
			t.Errorf("with the certificate of %s: %v", name, err)
		}
	}
	if err := os.WriteFile(p.KubeletClient, []byte(own), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := formation.Renew(t.Context(), other.url, m.dir, keys, nil, nil); !errors.Is(err, formation.ErrOtherSite) {
		t.Errorf("at another site: %v", err)
	}
	if _, _, err := formation.FetchCluster(t.Context(), s.url, m.dir, nil); err != nil {
		t.Errorf("with its own again: %v", err)
	}
}

func subjectOf(t testing.TB, pem string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "c")
	if err := os.WriteFile(file, []byte(pem), 0o600); err != nil {
		t.Fatal(err)
	}
	cert, err := pki.ReadCertificate(file)
	if err != nil {
		t.Fatal(err)
	}
	return cert.Subject.String()
}

func TestAgentFindsAnotherServer(t *testing.T) {
	s := startSite(t)
	dir := t.TempDir()
	mustJoin(t, newMember(t, s.url, s.agent, dir))
	m := newMember(t, "https://"+closedPort(t), s.agent, dir) // the server that it was given is gone; the site has told of others
	mustJoin(t, m)
	if err := pki.Rotate(dir); err != nil {
		t.Fatal(err)
	}
	serial := m.serial(t)
	if err := m.Keeper().Ensure(t.Context()); err != nil || m.serial(t) == serial {
		t.Errorf("not renewed: %v", err)
	}
}

func TestAgentHearsOfChanges(t *testing.T) {
	s := startSite(t)
	m := newMember(t, s.url, s.agent, t.TempDir())
	mustJoin(t, m)
	if n := m.heard.Load(); n != 1 {
		t.Errorf("told %d times after joining", n)
	}
	for range 2 {
		if err := m.Keeper().Ensure(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if n := m.heard.Load(); n != 1 {
		t.Errorf("told %d times although nothing changed", n)
	}
	part := "coredns"
	s.leftOut.Store(&part)
	if c := mustJoin(t, newMember(t, s.url, pki.Token{}, m.dir)); !slices.Equal(c.Disable, []string{part}) || !slices.Equal(c.APIServers, []string{s.url}) {
		t.Errorf("a start right after a change of the site's settings begins with %+v", c)
	}
}

// TestAPIServerBehindTheMux joins through one port, then talks to the API server on the same port with what it got.
func TestAPIServerBehindTheMux(t *testing.T) {
	s := startSite(t)
	m := newMember(t, s.url, s.agent, t.TempDir())
	mustJoin(t, m)
	if err := pki.WriteNodeKubeconfigs(m.dir, s.url); err != nil {
		t.Fatal(err)
	}
	p := pki.PathsIn(m.dir)
	for file, want := range map[string]string{
		p.KubeletKubeconfig: "system:node:a1 HTTP/2.0", p.KubeProxyKubeconfig: "system:kube-proxy HTTP/2.0", p.AgentKubeconfig: "system:atoll-agent:a1 HTTP/2.0",
	} {
		config, err := clientcmd.BuildConfigFromFlags("", file)
		if err != nil {
			t.Fatal(err)
		}
		client, err := rest.HTTPClientFor(config)
		if err != nil {
			t.Fatal(err)
		}
		if got := fetch(t, client, s.addr, strings.NewReader("x")); got != want {
			t.Errorf("%s: %q, want %q", file, got, want)
		}
	}
}

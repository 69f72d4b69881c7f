package provision_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/cli/provision"
	"github.com/atollhq/atoll/fleet/cli/sshexec"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

const hubURL = "https://hub.test"

// host is a machine of the model. tests/fleet runs the scripts on real ones.
type host struct {
	name, member, token, site, hub, obstacle string
	down                                     bool
	failure                                  string // what its installer prints
	installs                                 int
}

// world is a hub and its machines. A site forms when all servers of a token have it, and enrols if the hub knows it.
type world struct {
	mu             sync.Mutex
	hosts          map[string]*host
	tokens         []enrol.Token
	open, mostOpen int
}

func (w *world) Installer(context.Context) (string, error) {
	return `default_url="` + hubURL + `/bin"`, nil
}

func (w *world) SitesNamed(context.Context, []string) (map[string]*api.Site, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	byToken, sites := map[string][]*host{}, map[string]*api.Site{}
	for _, h := range w.hosts {
		byToken[h.token] = append(byToken[h.token], h)
	}
	for text, servers := range byToken {
		token, err := sitetoken.Parse(text)
		if err != nil || token.OfAgents() || len(servers) < token.Servers() {
			continue
		}
		id, _, _, _ := enrol.ParseToken(enrol.FromSiteToken(text))
		site := &api.Site{Status: api.SiteStatus{Phase: api.PhaseConnected}}
		for i, h := range slices.Concat(servers, byToken[token.Agents().Full()]) {
			if h.member = inventory.Server; i >= len(servers) {
				h.member = inventory.Agent
			}
			site.Status.Nodes = append(site.Status.Nodes, api.SiteNode{Name: h.name, Ready: true})
		}
		if i := slices.IndexFunc(w.tokens, func(t enrol.Token) bool { return t.ID == id && t.Expires.After(time.Now()) }); i >= 0 {
			sites[w.tokens[i].Site] = site
		}
	}
	return sites, nil
}

func (w *world) EnrolTokens(context.Context) ([]enrol.Token, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.tokens), nil
}

func (w *world) CreateEnrolToken(_ context.Context, r hubapi.NewToken) (hubapi.MadeToken, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t, _, err := enrol.NewToken(enrol.TokenSpec{Site: r.Site, Text: r.Text, Expires: r.Expires}, time.Now())
	w.tokens = append(w.tokens, t)
	return hubapi.MadeToken{}, err
}

func (w *world) DeleteEnrolToken(_ context.Context, id string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tokens = slices.DeleteFunc(w.tokens, func(t enrol.Token) bool { return t.ID == id })
	return nil
}

type shell struct {
	w *world
	h *host
}

var settings = regexp.MustCompile(`ATOLL_TOKEN='(.*?)' ATOLL_HUB_SITE='(.*?)'`)

func (s shell) Run(_ context.Context, script string) (sshexec.Output, error) {
	time.Sleep(time.Second)
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	h, m := s.h, settings.FindStringSubmatch(script)
	switch {
	case m == nil:
		return sshexec.Output{Stdout: fmt.Sprintf("member=%s\ntoken=%s\nsite=%s\nhub=%s\nnode=%s\nobstacle=%s\nsystem=Linux x86_64\nend=yes\n",
			h.member, h.token, h.site, h.hub, h.name, h.obstacle)}, nil
	case h.failure != "":
		return sshexec.Output{Stderr: h.failure + m[1] + "\nTry:   free some space\n", ExitCode: 1}, nil
	}
	h.token, h.site, h.hub, h.installs = m[1], m[2], hubURL, h.installs+1
	return sshexec.Output{}, nil
}

func (s shell) Close() {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	s.w.open--
}

// host returns the machine at an address, which is blank and named after the address at first.
func (w *world) host(address string) *host {
	if w.hosts[address] == nil {
		w.hosts[address] = &host{name: address}
	}
	return w.hosts[address]
}

// run enrols rows of the form "SITE HOST [ROLE [VIA]]".
func (w *world) run(ctx context.Context, rows ...string) ([]provision.Result, error) {
	var machines []inventory.Machine
	for i, row := range rows {
		f := strings.Fields(row)
		f = append(f, []string{inventory.Server, ""}[len(f)-2:]...)
		machines = append(machines, inventory.Machine{Line: i + 2, Site: f[0], Host: w.host(f[1]).name, User: f[1], Port: 22, Role: f[2], Via: f[3]})
	}
	return provision.Run(ctx, provision.Config{
		Hub: w, Parallel: 20, Wait: time.Minute, Progress: func(string) {},
		Connect: func(_ context.Context, m inventory.Machine) (provision.Shell, error) {
			if m.Via != "" {
				if sites, _ := w.SitesNamed(ctx, nil); sites[m.ViaSite()] == nil {
					return nil, errors.New("no tunnel")
				}
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			if w.hosts[m.User].down {
				return nil, errors.New("down")
			}
			w.open++
			w.mostOpen = max(w.mostOpen, w.open)
			return shell{w, w.hosts[m.User]}, nil
		},
	}, machines)
}

func (w *world) expect(t *testing.T, rows []string, want ...string) {
	t.Helper()
	results, err := w.run(t.Context(), rows...)
	if err != nil || !slices.EqualFunc(results, want, func(r provision.Result, w string) bool { return strings.HasPrefix(string(r.State)+": "+r.Detail, w) }) {
		t.Fatalf("got %+v, %v\nwant %q", results, err, want)
	}
}

func scenario(t *testing.T, name string, f func(*testing.T, *world)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { f(t, &world{hosts: map[string]*host{}}) })
	})
}

func TestRun(t *testing.T) {
	three := []string{"s1 a", "s1 b", "s1 c"}
	scenario(t, "600 machines, interrupted and repeated", func(t *testing.T, w *world) {
		var rows []string
		for i := range 600 {
			rows = append(rows, fmt.Sprintf("s%d m%d", i/3, i))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 49500*time.Millisecond)
		defer cancel()
		results, err := w.run(ctx, rows...)
		if err != nil || !results[0].Changed || results[599].Detail != "interrupted" {
			t.Fatalf("%v: %+v", err, results)
		}
		w.expect(t, rows, slices.Repeat([]string{"Ready"}, 600)...)
		w.expect(t, rows, slices.Repeat([]string{"Ready: unchanged"}, 600)...)
		if w.mostOpen != 20 || len(w.tokens) != 200 || w.host("m0").installs != 1 {
			t.Errorf("%d connections at once, %d tokens, %d installations of m0", w.mostOpen, len(w.tokens), w.host("m0").installs)
		}
	})
	scenario(t, "two runs reach different servers and make two tokens", func(t *testing.T, w *world) {
		w.host("b").down, w.host("c").down = true, true
		w.expect(t, three, "Waiting", "Failed: down", "Failed: down")
		w.host("a").down, w.host("b").down = true, false
		w.expect(t, three, "Failed", "Waiting", "Failed")
		w.host("a").down, w.host("c").down = false, false
		w.expect(t, three, "Ready", "Ready", "Ready")
	})
	scenario(t, "the last server comes after the hub's token has expired", func(t *testing.T, w *world) {
		w.host("c").down = true
		w.expect(t, three, "Waiting", "Waiting", "Failed")
		time.Sleep(40 * 24 * time.Hour)
		w.host("c").down = false
		w.expect(t, three, "Ready", "Ready", "Ready")
	})
	scenario(t, "machines join a running site", func(t *testing.T, w *world) {
		w.expect(t, three, "Ready", "Ready", "Ready")
		w.expect(t, []string{"s1 till agent"}, "Failed: site s1 has already enrolled")
		w.host("twin").name = "b"
		w.expect(t, []string{"s1 a", "s1 till agent", "s1 twin"}, "Ready: unchanged", "Ready: installed as agent", "Failed: site s1 already has a Ready node")
		if token, err := sitetoken.Parse(w.host("till").token); err != nil || !token.OfAgents() {
			t.Errorf("the till was given a token for servers: %v", err)
		}
	})
	scenario(t, "machines that belong elsewhere are not touched", func(t *testing.T, w *world) {
		w.expect(t, []string{"s1 a", "s1 till agent"}, "Ready", "Ready")
		w.host("alone").member, w.host("staging").hub, w.host("k3s").obstacle = inventory.Server, "https://other.test", "k3s"
		w.expect(t, []string{"s2 a", "s2 till agent", "s3 alone", "s4 staging", "s5 k3s"},
			"Failed: the machine belongs to site s1", "Failed: the machine belongs to site s1", "Failed: the machine runs a cluster that has no hub",
			"Failed: the machine belongs to another hub", "Failed: the machine runs K3s")
		w.expect(t, []string{"s1 a agent"}, "Failed: the machine has already joined as server a")
		if len(w.tokens) != 1 || w.host("a").installs != 1 {
			t.Errorf("%d tokens, %d installations", len(w.tokens), w.host("a").installs)
		}
	})
	scenario(t, "the via node is installed by the same run", func(t *testing.T, w *world) {
		rows := []string{"s1 till agent s1/a", "s1 a", "s2 x server s1/a", "s2 y", "s2 z"}
		w.host("a").down = true
		w.expect(t, rows[:2], "Failed: s1/a has not enrolled yet", "Failed: down")
		w.host("a").down = false
		w.expect(t, rows, slices.Repeat([]string{"Ready: installed"}, 5)...)
		_, err := w.run(t.Context(), "s3 p", "s3 q server s3/p", "s3 r server s3/p")
		if !strings.Contains(fmt.Sprint(err), "its own servers cannot be reached") || w.host("p").installs > 0 {
			t.Errorf("a site that can never form: %v", err)
		}
	})
	scenario(t, "one host name twice", func(t *testing.T, w *world) {
		w.host("b").name = "a"
		w.expect(t, three, "Failed: the machine in line 3 is also called a", "Failed: the machine in line 2", "Waiting")
	})
	scenario(t, "the installer's error loses tokens and escape codes", func(t *testing.T, w *world) {
		w.host("a").failure = "[atoll] downloading\nError: \x1b[2Jdisk full for "
		w.expect(t, three[:1], "Failed: install: [2Jdisk full for [redacted]")
	})
	scenario(t, "wrong numbers of servers stop the run before any login", func(t *testing.T, w *world) {
		_, err := w.run(t.Context(), "s1 a", "s2 b", "s2 c", "s3 d agent")
		if text := fmt.Sprint(err); !strings.Contains(text, "line 3: site s2 is new and has 2") || !strings.Contains(text, "line 5") || w.mostOpen > 0 {
			t.Errorf("got %v after %d logins", err, w.mostOpen)
		}
	})
}

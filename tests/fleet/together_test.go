package fleet_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// balancer passes connections on to the hubs in turn, and to the next one where one does not answer.
type balancer struct {
	listener net.Listener
	next     atomic.Int64
	to       []string
	wg       sync.WaitGroup
	mu       sync.Mutex
	open     map[net.Conn]bool
}

func balance(t *testing.T, to ...string) *balancer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &balancer{listener: l, to: to, open: map[net.Conn]bool{}}
	b.wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			b.wg.Go(func() { b.pass(conn) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		b.mu.Lock()
		for c := range b.open {
			_ = c.Close()
		}
		b.mu.Unlock()
		b.wg.Wait()
	})
	return b
}

func (b *balancer) keep(c net.Conn, open bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if open {
		b.open[c] = true
	} else {
		delete(b.open, c)
	}
}

func (b *balancer) pass(from net.Conn) {
	defer from.Close()
	for range b.to {
		to, err := net.Dial("tcp", b.to[int(b.next.Add(1))%len(b.to)])
		if err != nil {
			continue
		}
		defer to.Close()
		b.keep(from, true)
		b.keep(to, true)
		defer b.keep(from, false)
		defer b.keep(to, false)
		done := make(chan struct{}, 2)
		for _, way := range [][2]net.Conn{{from, to}, {to, from}} {
			go func() {
				_, _ = io.Copy(way[1], way[0])
				done <- struct{}{}
			}()
		}
		<-done
		_ = from.Close()
		_ = to.Close()
		<-done
		return
	}
}

// awaitOwn waits until the hub behind its own port is ready.
func (h *hubProcess) awaitOwn() {
	h.t.Helper()
	eventually(h.t, 2*time.Minute, "the hub at "+h.listen, func() error {
		client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: pool(h.t, h.caFile())}}}
		answer, err := client.Get("https://" + h.listen + "/readyz")
		if err != nil {
			return err
		}
		answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			return errors.New(answer.Status)
		}
		return nil
	})
}

// fleetDatabase starts a PostgreSQL with a database for hubs, and returns its URL.
func fleetDatabase(t *testing.T) string {
	t.Helper()
	database := postgrestest.Start(t, "fleet")
	var conn *pgx.Conn
	eventually(t, time.Minute, "PostgreSQL", func() (err error) {
		conn, err = pgx.Connect(t.Context(), strings.Replace(database, "/fleet", "/postgres", 1))
		return err
	})
	if _, err := conn.Exec(t.Context(), "CREATE DATABASE fleet"); err != nil && !strings.Contains(err.Error(), "already exists") {
		t.Fatal(err)
	}
	if err := conn.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	return database
}

// twoHubs starts two hubs on one database behind a balancer. The first leads.
func twoHubs(t *testing.T, database string) (leader, other *hubProcess) {
	t.Helper()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("of both hubs, and of nobody else\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	own := []string{porttest.Reserve(t).String(), porttest.Reserve(t).String()}
	front := balance(t, own...).listener.Addr().String()
	hubs := make([]*hubProcess, len(own))
	for i, listen := range own {
		hubs[i] = newHub(t, front, "--datastore", database, "--secret-file", secret, "--peer-url", "https://"+listen)
		hubs[i].listen = listen
		hubs[i].start()
		hubs[i].awaitOwn()
	}
	return hubs[0], hubs[1]
}

// Two hubs on one Postgres: sites are connected to either, pushes to either are one after the other, and either may die.
func TestTwoHubs(t *testing.T) {
	tier.Full(t, 2*time.Minute)
	database := fleetDatabase(t)
	a, b := twoHubs(t, database)
	hubs := []*hubProcess{a, b}
	const count = 20
	s := simulate(a, "sim", count)
	byHub := func() (map[string]int, error) {
		names, err := b.ask("kubectl", "get", "sites", "-o", "jsonpath={.items[*].status.hub}")
		out := map[string]int{}
		for _, name := range strings.Fields(names) {
			out[name]++
		}
		return out, err
	}
	if n, err := byHub(); err != nil || len(n) != 2 {
		t.Errorf("sites by hub: %v, %v", n, err)
	}
	w := newWorktree(a, "ann")
	at := func(h *hubProcess) string {
		return strings.Replace(strings.TrimSpace(w.git("remote", "get-url", "hub")), h.address, h.listen, 1)
	}
	push := func(to string) string {
		t.Helper()
		return w.released(w.git("push", to, "main"))
	}
	version := 1
	change := func() {
		version++
		w.commit(fmt.Sprint("version ", version), map[string]string{"shop/settings.yaml": settings(fmt.Sprint(version))})
	}
	t.Run("a push to either reaches all sites", func(t *testing.T) {
		w.commit("first", first())
		for _, h := range hubs { // each learns of new rights by itself, within a second or two
			eventually(t, 30*time.Second, "ann's rights at "+h.listen, func() error {
				if out, _ := w.try("push", "-o", "plan", at(h), "main"); !strings.Contains(out, "planned only") {
					return errors.New(out)
				}
				return nil
			})
		}
		awaitActive(a, push(at(a)), count)
		change()
		awaitActive(a, push(at(b)), count)
	})
	t.Run("whoever steers through either hub is named", func(t *testing.T) {
		change()
		name := push(at(a))
		client := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(t, a.caFile())}}}
		for i, h := range hubs {
			who := []string{"olga", "oscar"}[i]
			token := a.atoll("fleet", "user", "create", who, "--role", "operator")
			eventually(t, time.Minute, who+" through "+h.listen, func() error {
				body := strings.NewReader(`{"spec":{"reason":"` + who + `"}}`)
				r, err := http.NewRequestWithContext(t.Context(), http.MethodPatch, "https://"+h.listen+"/apis/fleet.atoll.dev/v1alpha1/rollouts/"+name, body)
				if err != nil {
					return err
				}
				r.Header.Set("Authorization", "Bearer "+token)
				r.Header.Set("Content-Type", "application/merge-patch+json")
				answer, err := client.Do(r)
				if err != nil {
					return err
				}
				defer answer.Body.Close()
				rollout, err := a.rollout(name)
				if err == nil && rollout.Status.By != who {
					err = fmt.Errorf("%s; steered by %q", answer.Status, rollout.Status.By)
				}
				return err
			})
		}
	})
	t.Run("either hub reaches all sites", func(t *testing.T) {
		token := a.atoll("fleet", "user", "create", "rea", "--role", "viewer")
		client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(t, a.caFile())}}}
		for _, h := range hubs {
			for _, name := range strings.Fields(a.kubectl("get", "sites", "-o", "jsonpath={.items[*].metadata.name}")) {
				eventually(t, 30*time.Second, name+" through "+h.listen, func() error {
					r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+h.listen+"/sites/"+name+"/k8s/version", nil)
					if err != nil {
						return err
					}
					r.Header.Set("Authorization", "Bearer "+token)
					answer, err := client.Do(r)
					if err != nil {
						return err
					}
					defer answer.Body.Close()
					body, err := io.ReadAll(answer.Body)
					// A simulated site has no API, and answers everything with nothing.
					if answer.StatusCode != http.StatusOK || len(body) > 0 {
						return fmt.Errorf("%d %s %w", answer.StatusCode, body, err)
					}
					return nil
				})
			}
		}
	})
	t.Run("of two pushes at once, to both, one is told to fetch first", func(t *testing.T) {
		change()
		type result struct {
			out string
			err error
		}
		results := make(chan result, 2)
		// Two commits on the same parent.
		w.git("branch", "other", "HEAD~1")
		other := worktree{h: w.h, dir: filepath.Join(t.TempDir(), "other"), env: w.env}
		w.git("worktree", "add", "-q", other.dir, "other")
		other.commit("another", map[string]string{"shop/settings.yaml": settings("other")})
		for _, one := range []struct {
			from *worktree
			what string
			to   string
		}{{w, "main", at(a)}, {&other, "other:main", at(b)}} {
			go func() {
				out, err := one.from.try("push", one.to, one.what)
				results <- result{out, err}
			}()
		}
		won := 0
		for range 2 {
			r := <-results
			if r.err == nil {
				won++
			} else if !strings.Contains(r.out, "fetch first") {
				t.Errorf("refused with\n%s", r.out)
			}
		}
		if won != 1 {
			t.Errorf("%d of two pushes at once were taken", won)
		}
		w.git("fetch", "-q", "hub", "main")
		w.git("reset", "-q", "--hard", "FETCH_HEAD")
	})
	t.Run("the leader freezes in a transaction, and the other takes over", func(t *testing.T) {
		(&replicas{hubs: [2]*hubProcess{a, b}, database: database, work: w}).freezeInTransaction(t)
	})
	last := ""
	for round, dies := range []*hubProcess{b, a} { // the leader, each time
		stays := hubs[round]
		t.Run(fmt.Sprint("a hub dies, and the other goes on: ", round+1), func(t *testing.T) {
			before := strings.TrimSpace(w.git("rev-parse", "HEAD"))
			began := time.Now()
			dies.stop(syscall.SIGKILL)
			eventually(t, 2*time.Minute, "all sites at the other hub", func() error {
				if f := s.Figures(); f.Online != count {
					return fmt.Errorf("%+v", f)
				}
				if n, err := byHub(); err != nil || len(n) != 1 {
					return fmt.Errorf("sites by hub: %v, %w", n, err)
				}
				return nil
			})
			change()
			var out string
			eventually(t, time.Minute, "a push", func() (err error) {
				if out, err = w.try("push", "hub", "main"); err != nil {
					return fmt.Errorf("%w: %s", err, out)
				}
				return nil
			})
			release := w.released(out)
			t.Logf("from the death of a hub to a push at the other: %s", time.Since(began).Round(100*time.Millisecond))
			if release <= last {
				t.Errorf("release %s after %s", release, last)
			}
			last = release
			awaitActive(stays, release, count)
			into := filepath.Join(t.TempDir(), "clone")
			w.git("clone", "-q", at(stays), into)
			if out := w.git("-C", into, "log", "--format=%H"); !strings.Contains(out, before) {
				t.Errorf("a commit is lost: %s is not among\n%s", before, out)
			}
			dies.start()
			dies.awaitOwn()
		})
	}
	t.Run("a hub that stops or dies ends what it passes on, and the next call works", func(t *testing.T) { endsWhatItPassesOn(t, a, b) })
	t.Run("a revoked site is out, whichever hub was asked", func(t *testing.T) {
		const count = 8 // of which each is connected to either hub, and revoked at either
		stolen := simulate(a, "stolen", count, "group=stolen")
		for _, name := range strings.Fields(a.kubectl("get", "sites", "-l", "group=stolen", "-o", "jsonpath={.items[*].metadata.name}")) {
			a.atoll("fleet", "site", "revoke", name, "--yes")
		}
		eventually(t, 15*time.Second, "no session of a revoked site", func() error {
			if f := stolen.Figures(); f.Online != 0 {
				return fmt.Errorf("%+v", f)
			}
			return nil
		})
	})
}

// endsWhatItPassesOn follows a log at a site that is connected to one hub through the other, which ends.
func endsWhatItPassesOn(t *testing.T, has, passes *hubProcess) {
	token := has.atoll("fleet", "user", "create", "leo", "--role", "viewer")
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: pool(t, has.caFile())}}}
	follow := func(through *hubProcess) io.ReadCloser {
		t.Helper()
		var log io.ReadCloser
		eventually(t, 30*time.Second, "a log through "+through.listen, func() error {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+through.listen+"/sites/sim-00000/k8s/api/v1/namespaces/default/pods/till/log?follow=true", nil)
			if err != nil {
				return err
			}
			r.Header.Set("Authorization", "Bearer "+token)
			answer, err := client.Do(r)
			if err != nil {
				return err
			}
			log = answer.Body
			if _, err := io.ReadFull(log, make([]byte, len("a line\n"))); err != nil || answer.StatusCode != http.StatusOK {
				log.Close()
				return fmt.Errorf("%s, %w", answer.Status, err)
			}
			return nil
		})
		return log
	}
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		log := follow(passes)
		ended := make(chan error, 1)
		go func() {
			_, err := io.Copy(io.Discard, log)
			ended <- errors.Join(err, log.Close())
		}()
		passes.stop(signal)
		select {
		case err := <-ended:
			if signal == syscall.SIGTERM && err != nil {
				t.Errorf("after %s the log ends with: %v", signal, err)
			}
		case <-time.After(10 * time.Second):
			t.Errorf("after %s the log goes on", signal)
		}
		_ = follow(has).Close()
		passes.start()
		passes.awaitOwn()
	}
}

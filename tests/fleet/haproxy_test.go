package fleet_test

import (
	"crypto/tls"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// startHAProxy runs the manual's configuration in front of the replicas, and returns its address.
func startHAProxy(t *testing.T, root string, r *replicas) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/install/hub-ha.md")
	noError(t, err)
	_, config, _ := strings.Cut(string(page), "```haproxy\n")
	config, _, _ = strings.Cut(config, "```")
	front := porttest.Reserve(t).String()
	config = strings.NewReplacer("bind :443", "bind "+front, "192.0.2.11:443", r.hubs[0].listen, "192.0.2.12:443", r.hubs[1].listen).Replace(config)
	if strings.Count(config, "127.0.0.1:") != 3 || strings.Count(config, " server ") != 3 { // one is a timeout
		t.Fatalf("the manual's addresses have changed:\n%s", config)
	}
	libraries, err := filepath.Glob(filepath.Join(root, "usr/lib/*-linux-gnu"))
	noError(t, err)
	cmd := exec.CommandContext(t.Context(), filepath.Join(root, "usr/sbin/haproxy"), "-db", "-n", "100", "-f", write(t, config+"\n"))
	cmd.Env, cmd.Stderr = []string{"LD_LIBRARY_PATH=" + strings.Join(libraries, ":")}, t.Output()
	noError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	return front
}

// A frozen replica cannot end its connections, so the manual's load balancer has to.
func TestPushToAFrozenReplicaEnds(t *testing.T) {
	tier.Soak(t, 2*time.Minute, tier.Balancers)
	root := os.Getenv("ATOLL_HAPROXY")
	if root == "" {
		t.Skip("set ATOLL_HAPROXY to the directory into which Debian's haproxy is unpacked")
	}
	server := postgrestest.New(t)
	r := startReplicas(t, server, [2]string{server.URL("postgres"), server.URL("postgres")}, "")
	r.work.commit("first", first())
	r.work.push()
	leader, _ := r.roles(t)
	front := startHAProxy(t, root, r)
	remote := strings.Replace(r.remote(leader), leader.listen, front, 1)

	// Connections go to the replicas in turn, so one of each pair is the leader's.
	closed := make(chan error, 2)
	for range 2 {
		eventually(t, time.Minute, "a connection through HAProxy", func() error {
			conn, err := tls.Dial("tcp", front, &tls.Config{RootCAs: pool(t, leader.caFile())})
			if err != nil {
				return err
			}
			t.Cleanup(func() { _ = conn.Close() })
			go func() {
				_, err := io.Copy(io.Discard, conn)
				closed <- err
			}()
			_, err = io.WriteString(conn, "GET /ca.crt HTTP/1.1\r\nHost: hub\r\n\r\n") // an idle connection lasts longer than a new one
			return err
		})
	}
	r.change()
	freeze(t, leader)
	began, pushed := time.Now(), make(chan error, 2)
	for range 2 {
		go func() {
			_, err := r.work.try("push", remote, "main")
			pushed <- err
		}()
	}
	failed := 0
	for range 2 {
		select {
		case err := <-pushed:
			if t.Logf("a push ended after %s: %v", time.Since(began).Round(time.Second), err); err != nil {
				failed++
			}
		case <-time.After(2 * time.Minute):
			t.Fatal("a push hangs")
		}
	}
	r.change()
	eventually(t, time.Minute, "the next push", func() error {
		_, err := r.work.try("push", remote, "main")
		return err
	})
	if failed == 0 || len(closed) != 1 {
		t.Errorf("%d pushes met the frozen replica, and %d connections were closed; want only that replica's", failed, len(closed))
	}
}

// Package etcdctl_test lets stock etcdctl talk to a follower of three, as an operator would.
package etcdctl_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/datastore/cluster"
)

var load = flag.String("load", "s", "of check perf: s, m, l, xl, each a minute; empty for none")

// shell calls etcdctl with an endpoint.
type shell struct {
	t        *testing.T
	program  string
	endpoint string
}

func (s shell) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.program, append([]string{"--endpoints", s.endpoint}, args...)...)
	return cmd
}

// run returns what etcdctl prints, and fails the test if it fails.
func (s shell) run(args ...string) string {
	s.t.Helper()
	out, err := s.command(s.t.Context(), args...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("etcdctl %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// input is run with text on the standard input.
func (s shell) input(text string, args ...string) string {
	s.t.Helper()
	cmd := s.command(s.t.Context(), args...)
	cmd.Stdin = strings.NewReader(text)
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("etcdctl %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// json reads what etcdctl prints with -w json.
func (s shell) json(into any, args ...string) {
	s.t.Helper()
	out, err := s.command(s.t.Context(), append(args, "-w", "json")...).Output()
	if err != nil {
		s.t.Fatalf("etcdctl %s: %v", strings.Join(args, " "), err)
	}
	if err := json.Unmarshal(out, into); err != nil {
		s.t.Fatalf("etcdctl %s: %v in %s", strings.Join(args, " "), err, out)
	}
}

func TestEtcdctl(t *testing.T) {
	subject, err := cluster.FromEnvironment()
	if err != nil {
		t.Fatal(err)
	}
	program, err := cluster.Program("etcdctl")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := cluster.Start(ctx, cluster.Options{Subject: subject, Members: 3, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, m := range c.Members {
			if t.Failed() {
				t.Logf("log of %s: %s", m.Name, m.LogTail(8))
			}
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	followers, err := c.Followers(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		name string
		test func(shell, *cluster.Cluster)
	}{
		{"put, get, del", keys},
		{"revisions and compaction", revisions},
		{"txn", transaction},
		{"watch", watch},
		{"lease", leases},
		{"endpoint", endpoints},
		{"member", member},
		{"move-leader", move},
		{"snapshot", snapshot},
		{"alarm, defrag", maintenance},
		{"check perf", perf},
	} {
		t.Run(row.name, func(t *testing.T) { row.test(shell{t, program, followers[0].Endpoint()}, c) })
	}
}

func (s shell) want(got, want string) {
	s.t.Helper()
	if strings.TrimSpace(got) != want {
		s.t.Errorf("got %q, want %q", strings.TrimSpace(got), want)
	}
}

func keys(s shell, _ *cluster.Cluster) {
	for i := range 5 {
		s.want(s.run("put", fmt.Sprintf("k%d", i), fmt.Sprintf("v%d", i)), "OK")
	}
	s.want(s.run("put", "k0", "again", "--prev-kv"), "OK\nk0\nv0")
	s.want(s.run("get", "k0"), "k0\nagain")
	s.want(s.run("get", "k", "--prefix", "--limit", "2", "--order", "DESCEND", "--sort-by", "KEY", "--keys-only"), "k4\n\nk3")
	s.want(s.run("get", "k1", "k4", "--print-value-only"), "v1\nv2\nv3")
	s.want(s.run("get", "k0", "--consistency", "s", "--print-value-only"), "again")
	s.want(s.run("del", "k1", "k3", "--range"), "2")
	s.want(s.run("del", "k", "--prefix", "--prev-kv"), "3\nk0\nagain\nk3\nv3\nk4\nv4")
	s.want(s.run("get", "k", "--prefix"), "")
}

func revisions(s shell, _ *cluster.Cluster) {
	var put struct{ Header struct{ Revision int64 } }
	s.json(&put, "put", "old", "one")
	s.run("put", "old", "two")
	at := fmt.Sprint(put.Header.Revision)
	s.want(s.run("get", "old", "--rev", at, "--print-value-only"), "one")
	s.want(s.run("compact", fmt.Sprint(put.Header.Revision+1)), fmt.Sprintf("compacted revision %d", put.Header.Revision+1))
	out, err := s.command(s.t.Context(), "get", "old", "--rev", at).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "required revision has been compacted") {
		s.t.Errorf("read below the compaction: %v: %s", err, out)
	}
}

func transaction(s shell, _ *cluster.Cluster) {
	s.run("put", "t", "1")
	const commands = "value(\"t\") = \"%s\"\n\nput t 2\nget t\n\nput u 3\n\n"
	s.want(s.input(fmt.Sprintf(commands, "1"), "txn"), "SUCCESS\n\nOK\n\nt\n2")
	s.want(s.input(fmt.Sprintf(commands, "1"), "txn"), "FAILURE\n\nOK")
	s.want(s.run("get", "u", "--print-value-only"), "3")
}

// watch reads history and what comes, with previous values.
func watch(s shell, _ *cluster.Cluster) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	var put struct{ Header struct{ Revision int64 } }
	s.json(&put, "put", "w1", "a")
	cmd := s.command(ctx, "watch", "w", "--prefix", "--prev-kv", "--rev", fmt.Sprint(put.Header.Revision))
	var out safeBuffer
	cmd.Stdout = &out
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.run("put", "w1", "b")
	s.run("del", "w1")
	const want = "PUT\nw1\na\nPUT\nw1\na\nw1\nb\nDELETE\nw1\nb\nw1\n"
	for strings.TrimSpace(out.String()) != strings.TrimSpace(want) && ctx.Err() == nil {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	cancel()
	_ = cmd.Wait()
	s.want(out.String(), strings.TrimSpace(want))
}

func leases(s shell, _ *cluster.Cluster) {
	var grant struct {
		ID  int64 `json:"ID"`
		TTL int64 `json:"TTL"`
	}
	s.json(&grant, "lease", "grant", "100")
	id := fmt.Sprintf("%x", grant.ID)
	s.run("put", "leased", "x", "--lease", id)
	if out := s.run("lease", "timetolive", id, "--keys"); !strings.Contains(out, "granted with TTL(100s)") || !strings.Contains(out, "leased") {
		s.t.Errorf("time to live: %s", out)
	}
	if out := s.run("lease", "keep-alive", "--once", id); !strings.Contains(out, "keepalived with TTL(100)") {
		s.t.Errorf("keep alive: %s", out)
	}
	if out := s.run("lease", "list"); !strings.Contains(out, id) {
		s.t.Errorf("list: %s", out)
	}
	s.run("lease", "revoke", id)
	s.want(s.run("get", "leased"), "")

	s.json(&grant, "lease", "grant", "1")
	s.run("put", "short", "x", "--lease", fmt.Sprintf("%x", grant.ID))
	began := time.Now()
	for s.run("get", "short") != "" {
		if time.Since(began) > 20*time.Second {
			s.t.Fatal("a key whose lease of a second was not renewed is there after 20 s")
		}
	}
}

func endpoints(s shell, c *cluster.Cluster) {
	var all []string
	for _, m := range c.Members {
		all = append(all, m.Endpoint())
	}
	everyone := shell{s.t, s.program, strings.Join(all, ",")}
	var health []struct {
		Health bool `json:"health"`
	}
	everyone.json(&health, "endpoint", "health")
	if len(health) != 3 || !health[0].Health || !health[1].Health || !health[2].Health {
		s.t.Errorf("health: %+v", health)
	}
	var status []struct {
		Status struct {
			Header struct {
				ClusterID uint64 `json:"cluster_id"`
				MemberID  uint64 `json:"member_id"`
				Revision  int64  `json:"revision"`
			} `json:"header"`
			Version     string `json:"version"`
			DBSize      int64  `json:"dbSize"`
			DBSizeInUse int64  `json:"dbSizeInUse"`
			Leader      uint64 `json:"leader"`
			RaftIndex   uint64 `json:"raftIndex"`
			RaftTerm    uint64 `json:"raftTerm"`
		}
	}
	everyone.json(&status, "endpoint", "status")
	ids := map[uint64]bool{}
	for _, one := range status {
		got := one.Status
		ids[got.Header.MemberID] = true
		if got.Leader == 0 || got.Leader != status[0].Status.Leader || got.DBSize == 0 || got.DBSizeInUse == 0 || got.RaftIndex == 0 || got.RaftTerm == 0 {
			s.t.Errorf("status: %+v", got)
		}
		// Kubernetes asks for progress only of versions that it knows to answer.
		if !strings.HasPrefix(got.Version, "3.7.") {
			s.t.Errorf("version %q", got.Version)
		}
	}
	if len(ids) != 3 {
		s.t.Errorf("%d ids of 3 members", len(ids))
	}
	var hashes []struct{ HashKV struct{ Hash uint32 } }
	everyone.json(&hashes, "endpoint", "hashkv")
	if len(hashes) != 3 || hashes[0] != hashes[1] || hashes[1] != hashes[2] {
		s.t.Errorf("hashes differ: %+v", hashes)
	}
}

func member(s shell, c *cluster.Cluster) {
	var list struct {
		Members []struct {
			ID         uint64   `json:"ID"`
			Name       string   `json:"name"`
			PeerURLs   []string `json:"peerURLs"`
			ClientURLs []string `json:"clientURLs"`
		} `json:"members"`
	}
	s.json(&list, "member", "list")
	if len(list.Members) != 3 {
		s.t.Fatalf("members: %+v", list.Members)
	}
	for _, m := range list.Members {
		var known bool
		for _, one := range c.Members {
			known = known || one.Name == m.Name && len(m.ClientURLs) == 1 && m.ClientURLs[0] == one.URL()
		}
		if !known {
			s.t.Errorf("a member is listed as %+v", m)
		}
	}
}

func move(s shell, c *cluster.Cluster) {
	leader, err := c.Leader(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	var status []struct {
		Status struct {
			Header struct {
				MemberID uint64 `json:"member_id"`
			} `json:"header"`
		}
	}
	s.json(&status, "endpoint", "status")
	target := fmt.Sprintf("%x", status[0].Status.Header.MemberID)
	shell{s.t, s.program, leader.Endpoint()}.run("move-leader", target)
	now, err := c.Leader(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	if now.Endpoint() != s.endpoint {
		s.t.Errorf("the leader is %s, not %s", now.Endpoint(), s.endpoint)
	}
	// The rest of this test talks to a follower again.
	shell{s.t, s.program, now.Endpoint()}.run("move-leader", fmt.Sprintf("%x", memberID(s, leader)))
}

func memberID(s shell, m *cluster.Member) uint64 {
	status, err := m.Status(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return status.Header.MemberId
}

func snapshot(s shell, _ *cluster.Cluster) {
	path := filepath.Join(s.t.TempDir(), "snapshot")
	s.run("put", "saved", "x")
	s.run("snapshot", "save", path)
	info, err := os.Stat(path)
	if err != nil || info.Size() == 0 {
		s.t.Errorf("snapshot: %v, %v", info, err)
	}
}

func maintenance(s shell, _ *cluster.Cluster) {
	s.want(s.run("alarm", "list"), "")
	s.run("alarm", "disarm")
	if out := s.run("defrag"); !strings.Contains(out, "Finished defragmenting") {
		s.t.Errorf("defrag: %s", out)
	}
}

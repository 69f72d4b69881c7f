package site_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A shop burns down. Three blank boxes of other names become the old site again, by one command on one of them.
func TestSnapshotRestore(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	s := newShop(t, 3, lab.Options{Images: archives(t)})
	all := s.site.Nodes()
	n1, n2, n3 := all[0], all[1], all[2]
	s.start(t, all...)
	s.awaitReady(t, 90*time.Second, all...)
	leader := s.leader(t, n1)
	on(t, leader, "atoll", "kubectl", "create", "configmap", "kept", "--from-literal=a=b")
	on(t, leader, "atoll", "kubectl", "create", "secret", "generic", "hidden", "--from-literal=pin=4711")
	apply(t, leader, withClaim(statefulSet("till", 1)))
	awaitPods(t, 60*time.Second, leader, "till", 1, all...)
	const authority = "/var/lib/atoll/server/tls/server-ca.crt"
	before := on(t, n1, "cat", authority)
	eventually(t, 30*time.Second, "a key for snapshots", func(ctx context.Context) error {
		_, err := leader.Exec(ctx, "atoll", "snapshot", "key")
		return err
	})
	follower := without(all, leader)[0] // where a person happens to stand
	file := strings.TrimSpace(on(t, follower, "atoll", "snapshot", "save"))
	name := strings.TrimSuffix(filepath.Base(file), ".atollsnap")
	if !t.Run("the other boxes get a copy", func(t *testing.T) {
		for _, n := range without(all, follower) {
			eventually(t, 90*time.Second, "the copy on "+n.Name(), func(ctx context.Context) error {
				out, err := n.Exec(ctx, "atoll", "snapshot", "list")
				if err == nil && !strings.Contains(out, name) {
					err = fmt.Errorf("it has %s", out)
				}
				return err
			})
		}
	}) {
		return
	}
	t.Run("prune leaves the newest, on all boxes", func(t *testing.T) { pruneSnapshots(t, follower, all) })
	saved, err := n2.ReadFile(file) // the copies are as good
	must(t, err)
	key := on(t, n3, "atoll", "snapshot", "key")

	g := within(t, 120*time.Second, "the fire")
	for i, n := range all {
		must(t, n.Blank(g))
		must(t, n.Configure(func(c *lab.Config) { c.Args = []string{"--token", s.token, "--node-name", fmt.Sprintf("new%d", i+1)} }))
	}
	must(t, n1.PowerOn(g))
	const at, keyFile = "/etc/saved.atollsnap", "/etc/owner.key"
	must(t, n1.WriteFile(keyFile, []byte(key), 0o600))
	if !t.Run("a snapshot that was tampered with is refused, and nothing is changed", func(t *testing.T) {
		for what, bad := range map[string][]byte{"cut off": saved[:len(saved)-100], "changed": flipped(saved)} {
			must(t, n1.WriteFile(at, bad, 0o600))
			out, err := n1.Exec(within(t, 30*time.Second, "the refusal"), "atoll", "snapshot", "restore", "--key", keyFile, at)
			var exit *lab.ExitError
			if !errors.As(err, &exit) || !strings.Contains(exit.Stderr, "damaged") {
				t.Errorf("%s: %v %s", what, err, out)
			}
			if left := try(t, n1, "ls", "/var/lib/atoll/server"); !strings.Contains(left, "No such file") {
				t.Errorf("%s: it leaves %s", what, left)
			}
		}
	}) {
		return
	}
	if !t.Run("three blank boxes of other names are the old site", func(t *testing.T) {
		must(t, n1.WriteFile(at, saved, 0o600))
		token := on(t, n1, "atoll", "snapshot", "restore", "--key", keyFile, at)
		if strings.TrimSpace(token) != s.token {
			t.Errorf("it prints %q, the token of the site is another", token)
		}
		began := time.Now()
		s.start(t, all...)
		eventually(t, 120*time.Second, "three nodes", func(context.Context) error {
			for _, n := range all {
				if got := s.nodes(t, n); !slices.Equal(got, []string{"new1=True", "new2=True", "new3=True"}) {
					return fmt.Errorf("%s sees %v", n.Name(), got)
				}
			}
			return nil
		})
		t.Logf("from the start to three Ready: %s", time.Since(began).Round(100*time.Millisecond))
		s.awaitVoters(t, 60*time.Second, n1, "new1", "new2", "new3")
		for _, n := range all {
			if out := try(t, n, "atoll", "kubectl", "get", "configmap", "kept", "-o", "jsonpath={.data.a}"); out != "b" {
				t.Errorf("%s: the object is %q", n.Name(), out)
			}
			if out := try(t, n, "atoll", "kubectl", "get", "secret", "hidden", "-o", "jsonpath={.data.pin}"); out != "NDcxMQ==" {
				t.Errorf("%s: the secret is %q", n.Name(), out)
			}
			if now := on(t, n, "cat", authority); now != before {
				t.Errorf("%s has another authority", n.Name())
			}
		}
		on(t, n3, "atoll", "kubectl", "create", "configmap", "later")
	}) {
		return
	}
	t.Run("a pod whose volume burned goes on with an empty one", func(t *testing.T) {
		wantStatus(t, 90*time.Second, n2, "which is gone: its pods wait for it")
		text := try(t, n2, "atoll", "status")
		for _, part := range []string{"default/data-till-0", "atoll volume reset"} {
			if !strings.Contains(text, part) {
				t.Errorf("the status does not say %s:\n%s", part, text)
			}
		}
		if out := try(t, n3, "atoll", "volume", "reset"); !strings.Contains(out, "default/data-till-0") || !strings.Contains(out, "--yes") {
			t.Errorf("it says %s", out)
		}
		began := time.Now()
		_, err := n3.Exec(within(t, 120*time.Second, "the reset"), "atoll", "volume", "reset", "--yes")
		must(t, err)
		eventually(t, 60*time.Second, "the pod", func(ctx context.Context) error {
			list, err := pods(ctx, n1, "till")
			if err == nil && (len(list) != 1 || !list[0].ready) {
				err = fmt.Errorf("it is %v", list)
			}
			return err
		})
		t.Logf("from the reset to a pod that is ready: %s", time.Since(began).Round(100*time.Millisecond))
	})
}

// withClaim gives each pod of a StatefulSet a local volume.
func withClaim(set string) string {
	return set + `        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: local-path, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
`
}

// flipped is a copy with one bit changed in the middle.
func flipped(data []byte) []byte {
	data = slices.Clone(data)
	data[len(data)/2] ^= 1
	return data
}

// pruneSnapshots saves two of one name, and has the older one removed.
func pruneSnapshots(t *testing.T, asked *lab.Node, all []*lab.Node) {
	save := func() string {
		return strings.TrimSuffix(filepath.Base(strings.TrimSpace(on(t, asked, "atoll", "snapshot", "save", "--name", "twice"))), ".atollsnap")
	}
	older := save()
	sleep(t, time.Second) // names tell the second
	newer := save()
	want := func(olderToo bool) {
		t.Helper()
		for _, n := range all {
			eventually(t, 90*time.Second, "the snapshots of "+n.Name(), func(context.Context) error {
				if out := try(t, n, "atoll", "snapshot", "list"); !strings.Contains(out, newer) || strings.Contains(out, older) != olderToo {
					return fmt.Errorf("it has %s", out)
				}
				return nil
			})
		}
	}
	want(true)
	on(t, asked, "atoll", "snapshot", "prune", "--keep", "1")
	want(false)
}

package datastore_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// fromPage returns the words after `atoll datastore` of the line of docs/reference/datastore.md that begins so, with names of this test in the place of the page's.
func fromPage(t *testing.T, begins string, names ...string) []string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/reference/datastore.md")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(page)) {
		if command, found := strings.CutPrefix(line, "atoll datastore "); found && strings.HasPrefix(command, begins) {
			return strings.Fields(strings.NewReplacer(names...).Replace(command))
		}
	}
	t.Fatalf("the page has no line that begins with: atoll datastore %s", begins)
	return nil
}

// wantValue waits until a member gives a key's value.
func wantValue(t *testing.T, client, key, value string) {
	t.Helper()
	c := connect(t, client)
	defer c.Close()
	eventually(t, func() error {
		got, err := c.Get(t.Context(), key)
		if err == nil && (len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value) {
			t.Fatalf("%s holds %v, want %s", key, got.Kvs, value)
		}
		return err
	})
}

// TestLastSurvivor loses two of three members for ever, and follows the page: also where it says what is refused.
func TestLastSurvivor(t *testing.T) {
	var clients, peers, dirs, cluster []string
	for _, name := range []string{"n1", "n2", "n3"} {
		clients, peers, dirs = append(clients, porttest.Reserve(t).String()), append(peers, porttest.Reserve(t).String()), append(dirs, t.TempDir())
		cluster = append(cluster, name+"="+peers[len(peers)-1])
	}
	member := func(i int) []string {
		name, _, _ := strings.Cut(cluster[i], "=")
		return []string{"--name", name, "--data-dir", dirs[i], "--listen-client", clients[i], "--listen-peer", peers[i], "--initial-cluster", strings.Join(cluster, ",")}
	}
	var stops []func()
	for i := range cluster {
		_, stop := serveUntil(t, member(i)...)
		stops = append(stops, stop)
	}
	eventually(t, func() error { return tryPut(t, clients[0], "/a", "1") })
	wantValue(t, clients[0], "/a", "1")
	stops[1]()
	stops[2]()

	recover := fromPage(t, "recover", "/srv/n1", dirs[0])
	if out, err := ask(t, recover...); err == nil || !strings.Contains(out, "Try:   stop the other process first") {
		t.Errorf("while it runs: %v\n%s", err, out)
	}
	stops[0]()
	must(t, recover...)
	serve(t, member(0)...)
	wantValue(t, clients[0], "/a", "1")
	put(t, clients[0], "/b", "2")
	if list := must(t, fromPage(t, "member list", "10.0.0.1:2379", clients[0])...); strings.Count(list, " voter ") != 1 || !strings.Contains(list, " n1 ") {
		t.Errorf("members:\n%s", list)
	}
}

// TestSnapshotsByThePage saves and restores as the page says. What is made for a site's server is left to the commands for those.
func TestSnapshotsByThePage(t *testing.T) {
	client := porttest.Reserve(t).String()
	serve(t, "--name", "n1", "--data-dir", t.TempDir(), "--listen-client", client, "--listen-peer", porttest.Reserve(t).String())
	eventually(t, func() error { return tryPut(t, client, "/a", "1") })
	file, dir := filepath.Join(t.TempDir(), "saved"), filepath.Join(t.TempDir(), "restored")
	must(t, fromPage(t, "snapshot save", "n1.snapshot", file, "10.0.0.1:2379", client)...)
	must(t, fromPage(t, "snapshot restore", "n1.snapshot", file, "/srv/restored", dir)...)
	restored := porttest.Reserve(t).String()
	serve(t, "--name", "n1", "--data-dir", dir, "--listen-client", restored, "--listen-peer", porttest.Reserve(t).String())
	wantValue(t, restored, "/a", "1")

	site := filepath.Join(t.TempDir(), "site")
	must(t, "snapshot", "restore", file, "--data-dir", site, "--peer-tls", "--listen-peer", formation.PeerURL("box"))
	if out, err := ask(t, fromPage(t, "recover", "/srv/n1", site)...); err == nil || !strings.Contains(out, "Try:   run `atoll member recover") {
		t.Errorf("recovery of a site's server: %v\n%s", err, out)
	}
	if out, err := ask(t, "--data-dir", site, "--listen-client", porttest.Reserve(t).String(), "--listen-peer", porttest.Reserve(t).String()); err == nil || !strings.Contains(out, "Try:   start it with `atoll server`") {
		t.Errorf("start of a site's server: %v\n%s", err, out)
	}
}

// TestMovesAndGrows starts a member alone, gives it an address and certificates later, and adds others by the lines of the page. Two of them have one name.
func TestMovesAndGrows(t *testing.T) {
	authority, certificate, key := certificates(t)
	secure := []string{"--peer-trusted-ca-file", authority, "--peer-cert-file", certificate, "--peer-key-file", key}
	client, moved := porttest.Reserve(t).String(), porttest.Reserve(t).String()
	member := []string{"--name", "n1", "--data-dir", t.TempDir(), "--listen-client", client, "--listen-peer"}
	_, stop := serveUntil(t, append(member, porttest.Reserve(t).String())...)
	eventually(t, func() error { return tryPut(t, client, "/a", "1") })
	stop()
	serve(t, append(append(member, moved), secure...)...)
	list := func(wants ...string) {
		t.Helper()
		eventually(t, func() error {
			out, err := ask(t, fromPage(t, "member list", "10.0.0.1:2379", client)...)
			for _, want := range wants {
				if err == nil && !strings.Contains(out, want) {
					err = errors.New("no " + want)
				}
			}
			if err != nil {
				return errors.New(err.Error() + ":\n" + out)
			}
			return nil
		})
	}
	list(" n1 ", "https://"+moved)

	others := []string{porttest.Reserve(t).String(), porttest.Reserve(t).String()}
	newClient := porttest.Reserve(t).String()
	join(t, client, "n2", others[0], append(secure, "--data-dir", t.TempDir(), "--listen-client", newClient)...)
	wantValue(t, client, "/a", "1")
	promote(t, client, "n2")
	join(t, client, "n2", others[1], append(secure, "--data-dir", t.TempDir(), "--listen-client", porttest.Reserve(t).String())...)
	two := regexp.MustCompile(`(?m)^(\w+) +n2 `)
	var called [][]string
	eventually(t, func() error {
		if called = two.FindAllStringSubmatch(must(t, "member", "list", "--endpoint", client), -1); len(called) != 2 {
			return fmt.Errorf("%d members are called n2", len(called))
		}
		return nil
	})
	for _, words := range [][]string{fromPage(t, "member remove"), {"member", "promote", called[1][1], "--instead-of", "n2"}} {
		if out, err := ask(t, append(words, "--endpoint", client)...); err == nil || !strings.Contains(out, "2 members are called n2") {
			t.Errorf("%s: %v\n%s", words, err, out)
		}
	}
	must(t, "member", "remove", called[1][1], "--endpoint", client)
}

// TestServesPostgres: the command serves somebody else's database, and says when it is ready.
func TestServesPostgres(t *testing.T) {
	endpoint := postgrestest.Start(t, "kubernetes")
	client, metrics := porttest.Reserve(t).String(), porttest.Reserve(t).String()
	serve(t, "--endpoint", endpoint, "--listen-client", client, "--listen-metrics", metrics)
	eventually(t, func() error { return get("http://"+metrics+"/readyz", "ok") })
	c := connect(t, client)
	defer c.Close()
	made, err := c.Txn(t.Context()).If(clientv3.Compare(clientv3.ModRevision("/a"), "=", 0)).Then(clientv3.OpPut("/a", "1")).Commit()
	if err != nil || !made.Succeeded {
		t.Fatalf("create /a: %v, %v", made, err)
	}
	wantValue(t, client, "/a", "1")
}

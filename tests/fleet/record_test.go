package fleet_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	firstrelease "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestRecordFixtures has the first release run a hub and a site of one server and one agent, and keeps what they store.
func TestRecordFixtures(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	old, out := firstrelease.V01.Binary(t), t.TempDir()
	check := func(err error) {
		t.Helper()
		noError(t, err)
	}
	run := func(input string, argv ...string) {
		t.Helper()
		cmd := exec.Command(argv[0], argv[1:]...)
		cmd.Stdin = strings.NewReader(input)
		if text, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", argv, err, text)
		}
	}
	keep := func(name, text string) { check(os.WriteFile(filepath.Join(out, name), []byte(text), 0o600)) }
	l := lab.New(t, lab.Options{Binary: old, Nodes: 2, Servers: 1, RestartAfter: time.Second})
	h := hubInLab(t, l)
	h.binary = old
	// A host name of its own keeps that of this machine out of the fixtures.
	h.as = []string{"unshare", "--uts", "sh", "-c", `hostname hub && exec "$@"`, "sh", old, "hub", "--data-dir", h.dir}
	s := openReleasedShop(t, h, l.Site(1).Nodes(), 1, nil)
	server, agent := s.nodes[0], s.nodes[1]
	keep("site-token", s.siteToken)
	keep("enrolment-token", s.enrolToken)
	keep("user-token", h.atoll("fleet", "user", "create", "bob", "--group", "tills", "--expires", "0"))
	s.on(server, "atoll", "snapshot", "save", "--name", "fixture")
	h.atoll("hub", "backup", "--data-dir", h.dir, "--to", filepath.Join(out, "hub.backup"))

	// Only an upgrade writes its record. Bytes after the end make the same code another binary.
	s.on(server, "sh", "-c", "cp $(command -v atoll) /etc/next && echo next >>/etc/next && chmod 755 /etc/next")
	s.on(server, "atoll", "upgrade", "--to", "/etc/next", "--yes")

	// The server is killed, so that the Raft log is ahead of state.db as it is after a crash.
	s.on(server, "atoll", "kubectl", "create", "configmap", "last-write", "--from-literal", "text=acknowledged")
	check(server.Kill(t.Context()))
	check(server.PowerOn(t.Context()))
	for name, files := range map[string]struct {
		node  *lab.Node
		paths string
	}{
		"server": {server, "server/db/log server/db/state.db* server/db/member.json server/box server/hub server/token " +
			"server/cred/snapshot.key server/snapshots/fixture-* upgrade/record.json"},
		"agent": {agent, "agent/etc/cluster.json $(find agent -maxdepth 3 -name boxes.json)"},
	} {
		s.on(files.node, "sh", "-c", "cd /var/lib/atoll && tar cf /etc/fixture.tar "+files.paths)
		archive, err := files.node.ReadFile("/etc/fixture.tar")
		check(err)
		check(os.Mkdir(filepath.Join(out, name), 0o700))
		run(string(archive), "tar", "x", "-C", filepath.Join(out, name))
	}

	// A recovery writes its plan first. With a log that cannot be read it stops there. The plan holds only new ids,
	// so that of the hub's datastore fits any other.
	h.stop(syscall.SIGTERM)
	stuck := filepath.Join(h.dir, "datastore")
	check(os.RemoveAll(filepath.Join(stuck, "log")))
	check(os.WriteFile(filepath.Join(stuck, "log"), nil, 0o600))
	said, _ := exec.Command(old, "datastore", "recover", "--last-survivor", "--data-dir", stuck).CombinedOutput()
	plan, err := os.ReadFile(filepath.Join(stuck, "recovery.json"))
	if err != nil {
		t.Fatalf("%v; the recovery said: %s", err, said)
	}
	keep("recovery.json", string(plan))

	run("", "tar", "c", "--owner=0", "--group=0", "--numeric-owner", "--sort=name", "--exclude=*.tmp", "-I", "zstd -19 --long",
		"-f", "../compat/testdata/fixtures.tar.zst", "-C", out, ".")
}

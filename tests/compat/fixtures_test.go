package compat_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"filippo.io/age"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/state"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// fixtures is a copy of what the release stored. TestRecordFixtures in tests/fleet says how that came about.
type fixtures struct {
	*testing.T
	dir string
}

func unpack(t *testing.T) fixtures {
	t.Helper()
	needtest.Tools(t, "zstd")
	f := fixtures{t, t.TempDir()}
	if out, err := exec.Command("tar", "xf", "testdata/fixtures.tar.zst", "-C", f.dir).CombinedOutput(); err != nil {
		t.Fatalf("unpack the fixtures: %v\n%s", err, out)
	}
	return f
}

func (f fixtures) path(name string) string { return filepath.Join(f.dir, name) }

func (f fixtures) read(name string) []byte {
	f.Helper()
	data, err := os.ReadFile(f.path(name))
	must(f, err)
	return data
}

// only returns the one file that matches a pattern.
func (f fixtures) only(pattern string) string {
	f.Helper()
	names, err := filepath.Glob(f.path(pattern))
	if err != nil || len(names) != 1 {
		f.Fatalf("%s matches %q, %v", pattern, names, err)
	}
	return strings.TrimPrefix(names[0], f.dir)
}

func (f fixtures) equal(what string, got, want any) {
	f.Helper()
	if !reflect.DeepEqual(got, want) {
		f.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func (f fixtures) siteToken() sitetoken.Token {
	f.Helper()
	token, err := sitetoken.Parse(string(f.read("site-token")))
	must(f, err)
	return token
}

// values returns the content of a datastore that does not run.
func (f fixtures) values(dir string) map[string][]byte {
	f.Helper()
	st, err := state.Open(f.Context(), state.Config{Dir: dir}, quiet())
	must(f, err)
	defer func() { must(f, st.Close(f.Context())) }()
	all, err := st.Range(f.Context(), &etcdserverpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	must(f, err)
	values := map[string][]byte{}
	for _, kv := range all.Kvs {
		values[string(kv.Key)] = kv.Value
	}
	return values
}

func (f fixtures) holds(values map[string][]byte, key, text string) {
	f.Helper()
	if !bytes.Contains(values[key], []byte(text)) {
		f.Errorf("%s does not hold %q: %q", key, text, values[key])
	}
}

const serverDB = "server/server/db"

// The server was killed after its last write, which is therefore in the Raft log and not in state.db.
func TestDatastoreAndRecoveryPlan(t *testing.T) {
	f := unpack(t)
	const lastWrite = "/registry/configmaps/default/last-write"
	dir := f.path(serverDB)
	flushed := f.values(dir)
	f.holds(flushed, "/registry/deployments/default/till", "registry.atoll.test/hello:1")
	f.equal("the last write in state.db", flushed[lastWrite], []byte(nil))

	must(t, os.Rename(f.path("recovery.json"), filepath.Join(dir, "recovery.json")))
	plan := f.read(serverDB + "/recovery.json")
	_, err := datastore.Recover(t.Context(), dir)
	must(t, err)
	f.holds(f.values(dir), lastWrite, "acknowledged")
	group, err := datastore.GroupOf(dir)
	if err != nil || !bytes.Contains(plan, fmt.Appendf(nil, `"clusterID":"%d"`, group)) {
		t.Errorf("the recovery made the group %d (%v), and the plan was %s", group, err, plan)
	}
}

func TestSiteSnapshot(t *testing.T) {
	f := unpack(t)
	key, err := snapshot.LoadKey(f.path("server/" + snapshot.KeyFile))
	must(t, err)
	file := bytes.NewReader(f.read(f.only("server/server/snapshots/fixture-*")))
	header, _, saved, err := snapshot.Open(t.Context(), file, []age.Identity{key.Identity}, []snapshot.Signer{key.Signer()},
		f.path("opened"))
	must(t, err)
	f.equal("node and version", header.Node+" "+header.Program, "n1 v0.0.0-fe72cdf")
	_, err = datastore.Restore(t.Context(), f.path("restored"), saved, "n1", "")
	must(t, err)
	values := f.values(f.path("restored"))
	f.holds(values, "/registry/configmaps/default/prices", "one")
	f.holds(values, "/registry/minions/n2", "10.42.")

	// The join token pins the CA that the snapshot carries.
	token, err := pki.ReadToken(f.path("server/server/token"))
	must(t, err)
	ca, err := pki.ReadCertificate(pki.PathsIn(f.path("opened")).ServerCA.Cert)
	must(t, err)
	f.equal("the CA's hash", pki.Hash(ca), token.CAHash())
}

func (f fixtures) openNode() (*formation.Box, error) {
	return formation.OpenBox(formation.BoxConfig{
		DataDir: f.path("server"), Token: f.siteToken(), Name: "n1", Addresses: func() []netip.Addr { return nil },
	}, quiet())
}

func (f fixtures) openFinder() (*formation.Finder, error) {
	return formation.NewFinder(formation.FinderConfig{Token: f.siteToken().Agents(), Folder: f.path("agent/agent/etc")}, quiet())
}

// forming.json, member.json and the agent's boxes.json all describe the one server.
func TestFormationRecords(t *testing.T) {
	f := unpack(t)
	node, err := f.openNode()
	must(t, err)
	f.equal("forming.json is decided", node.Decided(), true)
	group, err := datastore.GroupOf(f.path(serverDB))
	must(t, err)
	f.equal("the group in member.json", group, node.Group())
	self, _, err := datastore.MembersIn(t.Context(), f.path(serverDB))
	must(t, err)
	f.equal("the member id of the node's key", node.MemberID(), self)

	finder, err := f.openFinder()
	must(t, err)
	var known []string
	for _, p := range finder.Others() {
		known = append(known, fmt.Sprint(p.Box, p.Name, p.Server, len(p.Places) > 0))
	}
	f.equal("boxes.json", known, []string{fmt.Sprint(node.Fingerprint(), "n1", true, true)})
}

func TestUpgradeRecord(t *testing.T) {
	f := unpack(t)
	r, err := upgrade.Slot{Dir: f.path("server/upgrade")}.Read()
	must(t, err)
	if r.State != upgrade.Done || r.Attempts != 1 || len(r.From) != 64 || len(r.To) != 64 || r.From == r.To ||
		!strings.Contains(r.Version, "fe72cdf") || r.Began.IsZero() || r.Wish == "" {
		t.Errorf("record.json reads as %+v", r)
	}
}

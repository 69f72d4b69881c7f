package depot

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

var mustSucceed = checktest.NoError

// releasedAgent returns the directory and the datastore values of an agent of the first release; see tests/compat.
func releasedAgent(t *testing.T) (dir string, kv *recordstest.KV) {
	t.Helper()
	needtest.Tools(t, "zstd")
	dir, kv = t.TempDir(), recordstest.NewKV()
	if out, err := exec.Command("tar", "xf", "../../../tests/compat/testdata/fixtures.tar.zst", "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("unpack the fixtures: %v\n%s", err, out)
	}
	st, err := state.Open(t.Context(), state.Config{Dir: filepath.Join(dir, "server/server/db")}, slog.New(slog.DiscardHandler))
	mustSucceed(t, err)
	all, err := st.Range(t.Context(), &etcdserverpb.RangeRequest{Key: []byte("/atoll/fleet/"), RangeEnd: []byte("/atoll/fleet0")})
	mustSucceed(t, errors.Join(err, st.Close(t.Context())))
	for _, v := range all.Kvs {
		_, err := kv.Put(t.Context(), strings.TrimPrefix(string(v.Key), "/atoll/fleet/"), v.Value, -1)
		mustSucceed(t, err)
	}
	return filepath.Join(dir, "server/server/hub"), kv
}

func TestRecordsOfTheFirstRelease(t *testing.T) {
	dir, kv := releasedAgent(t)
	want := openServer(t, kv, dir).Current()
	if want == nil || want.Site != "store-1" || len(want.Apps) != 4 {
		t.Fatalf("the accepted release is %+v", want)
	}
	blank := openServer(t, kv, t.TempDir())
	mustSucceed(t, blank.Mirror(t.Context()))
	if !reflect.DeepEqual(blank.Current(), want) {
		t.Errorf("a new server copies %+v from the datastore, want %+v", blank.Current(), want)
	}

	// Another App.Key would have every site apply and assess all its apps again after an upgrade.
	till := want.Apps[3]
	inv, _, err := records.ReadInventory(t.Context(), kv, "till")
	mustSucceed(t, err)
	claim := cluster.Ref{Version: "v1", Kind: "PersistentVolumeClaim", Namespace: "default", Name: "till"}
	if inv.Bundle != till.Bundle || inv.Want != till.Key() || len(inv.Objects) != 5 || !slices.Contains(inv.Objects, claim) {
		t.Errorf("the inventory of %+v is %+v", till, inv)
	}
	health, err := records.ReadTrial(t.Context(), kv, "till")
	if err != nil || health.Good == nil || health.Good.Key() != till.Key() || health.Bad != "" {
		t.Errorf("the health record is %+v, %v", health, err)
	}
}

func TestNewerRecordsAreRefused(t *testing.T) {
	const newer = `{"format":2,"document":[],"pieces":[],"good":[]}`
	ctx := t.Context()
	accept := func(s server) error {
		env, want := s.release(t, 1, time.Now().AddDate(100, 0, 0), 10)
		if err := s.Accept(ctx, env, want); !errors.Is(err, versioned.ErrNewer) {
			return err
		}
		return s.Problem()
	}
	for key, use := range map[string]func(server) error{
		keyAccepted:               accept,
		records.KeyTrial + "till": func(s server) error { _, err := records.ReadTrial(ctx, s.KV, "till"); return err },
		"inventory/till": func(s server) error {
			_, revision, err := records.ReadInventory(ctx, s.KV, "till")
			if errors.Is(err, versioned.ErrNewer) {
				_, err = records.WriteInventory(ctx, s.KV, records.Inventory{App: "till"}, revision)
			}
			return err
		},
	} {
		dir, kv := releasedAgent(t)
		kv.Values[key] = []byte(newer)
		if err := use(openServer(t, kv, dir)); !errors.Is(err, versioned.ErrNewer) || string(kv.Values[key]) != newer {
			t.Errorf("%s: %v; the record is now %s", key, err, kv.Values[key])
		}
	}

	dir, kv := releasedAgent(t)
	mustSucceed(t, os.WriteFile(filepath.Join(dir, "releases", "9-9.json"), []byte(newer), 0o600))
	s := openServer(t, kv, dir)
	if err := accept(s); !errors.Is(err, versioned.ErrNewer) || s.Current() != nil {
		t.Errorf("with a newer record on its disk the server runs %+v, and accepts another release with %v", s.Current(), err)
	}
}

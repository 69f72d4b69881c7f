package sessions

import (
	"bytes"
	"encoding/base64"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func newKeys(t *testing.T) *secrets.Keyring {
	t.Helper()
	keys, err := secrets.LoadKeyring(filepath.Join(t.TempDir(), "key"))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestRecordingOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	path, log := f.SiteDatabase(), slog.New(slog.DiscardHandler)
	rows, err := sites.Open(t.Context(), sites.Config{Path: path, Log: log})
	f.Must(err)
	ctx := t.Context()
	defer func() { f.Must(rows.Close()) }()
	rules, ann := access.NewRules(nil), &user.DefaultInfo{Name: "ann"}
	rules.Set([]api.Grant{{Spec: api.GrantSpec{Subjects: []api.Subject{{Name: "ann"}}, Role: "admin", Sessions: []string{access.Replay}}}})
	s := New(Config{Store: rows, Keys: newKeys(t), Rules: rules, Log: log, Site: func(string) (*api.Site, bool) { return &api.Site{}, true }})

	list, err := s.list(ctx, ann, releasedtest.Site, afterAll)
	if err != nil || len(list) != 1 {
		t.Fatalf("%d recordings, %v", len(list), err)
	}
	id, output := list[0].ID, []byte("recorded-shell\n")
	before, err := s.transcript(ctx, ann, id)
	if err != nil || !slices.ContainsFunc(before.Events, func(e session.Event) bool { return bytes.Equal(e.Data, output) }) {
		t.Fatalf("the transcript is %+v, %v", before, err)
	}
	wantInFiles := func(want bool) {
		t.Helper()
		database, err := os.ReadFile(path)
		f.Must(err)
		wal, err := os.ReadFile(path + "-wal")
		f.Must(err)
		for _, text := range []string{before.Command, base64.StdEncoding.EncodeToString(output)} {
			if got := bytes.Contains(slices.Concat(database, wal), []byte(text)); got != want {
				t.Errorf("%q is in the database's files: %t", text, got)
			}
		}
	}
	wantInFiles(true)
	for range 2 {
		f.Must(s.encryptOld(ctx))
		wantInFiles(false)
		if after, err := s.transcript(ctx, ann, id); err != nil || !reflect.DeepEqual(after, before) {
			t.Errorf("the encrypted transcript is %+v, %v", after, err)
		}
	}

	body, err := rows.Object(ctx, kindEvents, chunkName(id, 0))
	f.Must(err)
	if _, err := (codec{s.cfg.Keys}).decodeChunk(chunkName(id, 1), body); err == nil {
		t.Error("a chunk opens under another name")
	}
	if _, err := (codec{newKeys(t)}).decodeChunk(chunkName(id, 0), body); err == nil {
		t.Error("a chunk opens with another hub's key")
	}
}

package rekey

import (
	"context"
	"errors"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// A node that has staged its keys under one release installs them under the next.
func TestStoredStagedKeys(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/site/rekey")
	d := &Disk{DataDir: f.Dir()}
	staged, err := d.read(stagedFile)
	f.Must(err)
	releasedtest.Whole(t, f.Read(stagedFile), staged)
	if err := d.Commit(fingerprint(staged.ServerCA)); !errors.Is(err, ErrRestart) {
		t.Fatalf("commit the keys: %v", err)
	}
	f.Must(d.Install())
	if token := f.Read(serverTokenFile); string(token) != "new token" {
		t.Errorf("the token is %q", token)
	}
}

type storedRecord struct {
	Store
	data []byte
}

func (s storedRecord) Load(context.Context, bool) ([]byte, int64, error) { return s.data, 1, nil }

func TestStoredRecord(t *testing.T) {
	stored := releasedtest.Read(t, "993c5ade/site/rekey.json")
	r, err := NewServer(Config{Store: storedRecord{data: stored}}).load(t.Context(), false)
	checktest.NoError(t, err)
	releasedtest.Whole(t, stored, r)
}

package repository

import (
	"bytes"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/goldentest"
)

var update = goldentest.Update

// The repository in testdata pins the format and every key derivation.
func TestFormat1StillOpens(t *testing.T) {
	site, err := age.ParseX25519Identity("AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX") // 32 times 0x42
	must(t, err)
	repo := Open(backup.Dir("testdata/format1"), backup.DeriveKey(site), "")
	stream := VolumeStream("shop", "ledger")
	first := []byte(strings.Repeat("a", 3*BlockBytes))
	second := slices.Concat(first[:BlockBytes], make([]byte, 2*BlockBytes), []byte("end"))
	if *update {
		must(t, os.RemoveAll("testdata/format1"))
		must(t, os.MkdirAll("testdata", 0o755))
		for _, data := range [][]byte{first, second} {
			round, err := repo.Begin(t.Context())
			must(t, err)
			at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
			c, err := round.Save(t.Context(), stream, FileView(bytes.NewReader(data), int64(len(data))), at)
			must(t, err)
			_, err = round.Commit(t.Context(), Backup{Time: at, Volumes: []Volume{{"shop", "ledger", c}}})
			must(t, err)
		}
	}
	b, err := repo.Newest(t.Context(), time.Time{})
	must(t, err)
	got, err := repo.ReadAll(t.Context(), *b.Content(stream), 1<<20)
	must(t, err)
	if !bytes.Equal(got, second) {
		t.Error("the content differs")
	}
}

var must = checktest.NoError

func TestRetention(t *testing.T) {
	var hourly []dated // three weeks, from a Monday
	for i := range 21 * 24 {
		at := time.Date(2026, 6, 1, i, 0, 0, 0, time.UTC)
		hourly = append(hourly, dated{at.Format("02T15"), at})
	}
	clockReset := append(slices.Clone(hourly), dated{"1970", time.Unix(0, 0)})
	for _, row := range []struct {
		name    string
		keep    Retention
		backups []dated
		want    string
	}{
		{"the newest always stays", Retention{}, hourly, "21T23"},
		{"last", Retention{Last: 2}, hourly, "21T22 21T23"},
		{"all rules", Retention{2, 3, 4}, hourly, "07T23 14T23 19T23 20T23 21T22 21T23"},
		{"the order does not depend on the clock", Retention{Last: 2}, clockReset, "21T23 1970"},
	} {
		expired := row.keep.expired(row.backups)
		var kept []string
		for _, b := range row.backups {
			if !slices.Contains(expired, b.name) {
				kept = append(kept, b.name)
			}
		}
		if got := strings.Join(kept, " "); got != row.want {
			t.Errorf("%s: kept %s, want %s", row.name, got, row.want)
		}
	}
}

func FuzzObject(f *testing.F) {
	original := sealer{}.seal("name", []byte("head"), []byte("body"))
	f.Add(original)
	f.Fuzz(func(t *testing.T, object []byte) {
		if head, body, err := (sealer{}).open("name", object); err == nil && string(head)+string(body) != "headbody" {
			t.Errorf("a forged object opens: %q %q", head, body)
		}
	})
}

func FuzzPack(f *testing.F) {
	data := bytes.Repeat([]byte{1}, BlockBytes)
	var body bytes.Buffer
	z, err := newCompressor(&body)
	must(f, err)
	_, err = z.Write(data)
	must(f, err)
	must(f, z.Close())
	f.Add(index{}.add(1, Checksum(data)).add(2, 0).add(9, 0).encode(), body.Bytes())
	buffer := make([]byte, readBlocks*BlockBytes)
	f.Fuzz(func(t *testing.T, head, body []byte) {
		target := make(memory, 5*BlockBytes+7)
		_ = replayPack(t.Context(), "name", head, body, clipped{target, int64(len(target))}, buffer) // it must not panic
		x, err := decodeIndex(head)
		if err != nil {
			return
		}
		x.overlay(3, make([]uint64, 8), make([]int32, 8), 1)
		if again, err := decodeIndex(x.encode()); err != nil || !reflect.DeepEqual(x, again) {
			t.Errorf("the index changes in a round trip: %v", err)
		}
	})
}

func FuzzManifest(f *testing.F) {
	seed, err := Backup{Snapshot: &Content{Stream: SnapshotStream, Packs: []string{"1-00000000"}}}.encode()
	must(f, err)
	f.Add(seed)
	f.Add([]byte(`{"format":1,"site":"s","key":"AAAA"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = backup.DecodeTicket(data) // it must not panic
		if b, err := decodeBackup("name", data); err == nil && slices.ContainsFunc(b.Contents(), Content.malformed) {
			t.Error("a malformed manifest is accepted")
		}
	})
}

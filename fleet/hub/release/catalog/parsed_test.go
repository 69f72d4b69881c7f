package catalog

import (
	"errors"
	"io/fs"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/render/repo"
)

func TestARolloutParsesItsRepositoryOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var parsed parsedFleets
		loads, failure := 0, errors.New("the disk is busy")
		get := func(release, opening string) (*repo.Fleet, error) {
			tree := fstest.MapFS{"opening": {Data: []byte(opening)}}
			return parsed.get(Entry{Name: release}, tree, func(files fs.FS) (*repo.Fleet, error) {
				loads++
				return &repo.Fleet{Files: files}, failure
			})
		}
		expect := func(release, opening string, wantLoads int) {
			t.Helper()
			fleet, err := get(release, opening)
			if err != nil {
				t.Fatal(err)
			}
			if data, err := fs.ReadFile(fleet.Files, "opening"); string(data) != opening || loads != wantLoads {
				t.Fatalf("read %q (%v) after %d loads, want %q after %d", data, err, loads, opening, wantLoads)
			}
		}
		if _, err := get("r-1", "first"); !errors.Is(err, failure) {
			t.Fatalf("got %v", err)
		}
		failure = nil
		expect("r-1", "second", 2)
		for range 3 {
			time.Sleep(keepParsedFor / 2)
			expect("r-1", "after a repack", 2)
		}
		expect("r-2", "another release", 3)
		time.Sleep(2 * keepParsedFor)
		expect("r-1", "much later", 4)
	})
}

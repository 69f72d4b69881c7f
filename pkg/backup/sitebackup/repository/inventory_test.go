package repository_test

import (
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

// inventory returns the lines after the header.
func (f *fixture) inventory(name string) []string {
	f.Helper()
	file, err := os.Open(filepath.Join(f.dir, f.key.ID(), "inventory-"+name))
	f.must(err)
	defer func() { _ = file.Close() }()
	z, err := gzip.NewReader(file)
	f.must(err)
	text, err := io.ReadAll(z)
	f.must(err)
	lines, ok := strings.CutPrefix(string(text), "atoll-inventory 1\n")
	if !ok {
		f.Fatalf("the inventory begins with %.20q", text)
	}
	return strings.Split(strings.TrimSpace(lines), "\n")
}

func TestAnInventoryNamesExactlyWhatARestoreNeeds(t *testing.T) {
	f, v := newFixture(t), newSparse(8<<20)
	var b repository.Backup
	for i := range int64(5) {
		v.fill(f.random, 100*(i%2), 200)
		b = f.save(v)
	}
	if n := len(f.files("inventory-*")); n != f.keep.Last {
		t.Errorf("%d inventories are left for %d backups", n, f.keep.Last)
	}
	named, spare := strings.Join(f.inventory(b.Name), "\n")+"\n", 0
	for _, path := range f.files("*") {
		info, err := os.Stat(path)
		f.must(err)
		f.must(os.Rename(path, path+".away"))
		_, restoreErr := f.restore(b.Name)
		f.must(os.Rename(path+".away", path))
		if listed := strings.Contains(named, fmt.Sprintln(info.Name(), info.Size())); listed != (restoreErr != nil) {
			t.Errorf("%s is listed: %t; a restore without it: %v", info.Name(), listed, restoreErr)
		} else if !listed && strings.HasPrefix(info.Name(), "pack-") {
			spare++
		}
	}
	if spare == 0 {
		t.Error("no pack belongs only to an older backup, so the test shows too little")
	}
}

func TestAnInventoryDoesNotHideDamageThatIsCarriedOver(t *testing.T) {
	f, v := newFixture(t), newSparse(8<<20)
	v.fill(f.random, 0, 400)
	previous := f.save(v)
	packs := f.files("pack-*")
	whole, err := os.Stat(packs[0])
	f.must(err)
	f.must(os.Truncate(packs[0], whole.Size()-1))
	f.must(os.Remove(packs[1]))

	f.newLeader()
	round, err := f.repo.Begin(t.Context())
	f.must(err)
	b, err := round.Commit(t.Context(), previous)
	f.must(err)
	named := strings.Join(f.inventory(b.Name), "\n") + "\n"
	for _, want := range []string{fmt.Sprintln(filepath.Base(packs[0]), whole.Size()), fmt.Sprintln(filepath.Base(packs[1]), 0)} {
		if !strings.Contains(named, want) {
			t.Errorf("%q is not in\n%s", want, named)
		}
	}
}

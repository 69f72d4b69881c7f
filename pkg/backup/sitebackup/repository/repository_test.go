package repository_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

const block = repository.BlockBytes

// sparse is a volume that holds only the blocks that are not zeros.
type sparse struct {
	size   int64
	blocks map[int64][]byte
	reads  int64
}

func newSparse(size int64) *sparse { return &sparse{size: size, blocks: map[int64][]byte{}} }

func (s *sparse) Size() int64 { return s.size }

func (s *sparse) Checksums(first int64, sums []uint64) error {
	clear(sums)
	for number, data := range s.blocks {
		if number >= first && number < first+int64(len(sums)) {
			sums[number-first] = repository.Checksum(data)
		}
	}
	return nil
}

func (s *sparse) ReadAt(p []byte, offset int64) (int, error) {
	clear(p)
	for at := 0; at < len(p); at += block {
		copy(p[at:], s.blocks[(offset+int64(at))/block])
	}
	s.reads += int64(len(p))
	return len(p), nil
}

func (s *sparse) WriteAt(p []byte, offset int64) (int, error) {
	if offset%block != 0 || len(p)%block != 0 || offset+int64(len(p)) > s.size {
		return 0, fmt.Errorf("bad write of %d bytes at %d", len(p), offset)
	}
	for at := 0; at < len(p); at += block {
		number, data := (offset+int64(at))/block, p[at:at+block]
		if delete(s.blocks, number); repository.Checksum(data) != 0 {
			s.blocks[number] = bytes.Clone(data)
		}
	}
	return len(p), nil
}

// fill writes incompressible blocks.
func (s *sparse) fill(random *rand.Rand, first, count int64) {
	for number := first; number < min(first+count, s.size/block); number++ {
		data := make([]byte, block)
		_, _ = rand.NewChaCha8(seedOf(random)).Read(data)
		s.blocks[number] = data
	}
}

func seedOf(random *rand.Rand) (seed [32]byte) {
	for i := range seed {
		seed[i] = byte(random.Uint32())
	}
	return seed
}

func (s *sparse) fingerprint() string {
	sums := map[int64]uint64{}
	for number, data := range s.blocks {
		sums[number] = repository.Checksum(data)
	}
	return fmt.Sprint(s.size, sums)
}

var errCut = errors.New("the uplink is cut")

// meter counts traffic, and fails every change after a number of them.
type meter struct {
	backup.Destination
	up, down, puts int
	cut            bool
	changesLeft    int
	arrived        int // bytes of all puts that were not cut
}

func (m *meter) change(do func() error) error {
	if m.changesLeft--; !m.cut || m.changesLeft >= 0 {
		return do()
	}
	if m.changesLeft == -1 && m.puts%2 == 0 { // only the answer is lost
		_ = do()
	}
	return errCut
}

func (m *meter) Put(ctx context.Context, name string, data []byte) error {
	m.up, m.puts = m.up+len(data), m.puts+1
	return m.change(func() error {
		m.arrived += len(data)
		return m.Destination.Put(ctx, name, data)
	})
}

func (m *meter) Delete(ctx context.Context, name string) error {
	return m.change(func() error { return m.Destination.Delete(ctx, name) })
}

func (m *meter) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	data, err := m.Destination.Get(ctx, name, limit)
	m.down += len(data)
	return data, err
}

type fixture struct {
	*testing.T
	dir    string
	dest   *meter
	key    backup.Key
	repo   *repository.Repository
	random *rand.Rand
	now    time.Time
	keep   repository.Retention
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, dir: t.TempDir(), key: backup.Key{1}, random: rand.New(rand.NewPCG(1, 2)), keep: repository.Retention{Last: 3}}
	f.dest, f.now = &meter{Destination: backup.Dir(f.dir)}, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	f.newLeader()
	return f
}

// newLeader forgets all that is not at the destination.
func (f *fixture) newLeader() { f.repo = repository.Open(f.dest, f.key, f.TempDir()) }

func (f *fixture) try(v repository.View) (b repository.Backup, err error) {
	f.dest.up, f.dest.down, f.dest.puts, f.now = 0, 0, 0, f.now.Add(time.Hour)
	stream := repository.VolumeStream("shop", "ledger")
	round, err := f.repo.Begin(f.Context())
	if err != nil {
		return b, err
	}
	c, err := round.Save(f.Context(), stream, v, f.now)
	if err != nil {
		return b, err
	}
	b, err = round.Commit(f.Context(), repository.Backup{Time: f.now, Volumes: []repository.Volume{{Namespace: "shop", Claim: "ledger", Content: c}}})
	if err != nil {
		return b, err
	}
	return b, round.Prune(f.Context(), f.keep, nil, []string{stream})
}

func (f *fixture) save(v repository.View) repository.Backup {
	f.Helper()
	b, err := f.try(v)
	f.must(err)
	return b
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// restore uses nothing but the destination and the key.
func (f *fixture) restore(name string) (*sparse, error) {
	repo := repository.Open(backup.Dir(f.dir), f.key, "")
	b, err := repo.Read(f.Context(), name)
	if err != nil {
		return nil, err
	}
	v := newSparse(b.Volumes[0].SizeBytes)
	return v, repo.Restore(f.Context(), b.Volumes[0].Content, v)
}

func (f *fixture) expect(name, fingerprint string) {
	f.Helper()
	v, err := f.restore(name)
	f.must(err)
	if v.fingerprint() != fingerprint {
		f.Fatalf("backup %s restores other content than was saved", name)
	}
}

func (f *fixture) files(pattern string) []string {
	files, err := filepath.Glob(filepath.Join(f.dir, f.key.ID(), pattern))
	f.must(err)
	return files
}

func TestSmallChangesCostSmallUploads(t *testing.T) {
	f := newFixture(t)
	v := newSparse(20 << 30)
	f.save(v)
	if f.dest.up > 1000 || v.reads > 0 {
		t.Errorf("an empty volume costs %d bytes, and %d are read", f.dest.up, v.reads)
	}
	for i := range int64(20) {
		v.fill(f.random, i<<18-100*min(i, 1), 200) // across the borders of windows
	}
	first, before := f.save(v), v.fingerprint()
	if f.dest.up > 4000*block*101/100 || f.dest.puts > 10 {
		t.Errorf("4000 blocks cost %d bytes in %d objects", f.dest.up, f.dest.puts)
	}
	for i := range int64(10) {
		v.fill(f.random, i<<19, 1)
		delete(v.blocks, i<<18+50)
	}
	v.reads = 0
	second := f.save(v)
	if f.dest.up > 10*block+1000 || f.dest.puts != 3 || f.dest.down != 0 || v.reads != 10*block {
		t.Errorf("10 blocks cost %d bytes up in %d objects, %d down, %d read", f.dest.up, f.dest.puts, f.dest.down, v.reads)
	}
	f.newLeader()
	f.save(v)
	if f.dest.puts != 2 || f.dest.down > 4000*block/100 {
		t.Errorf("without a cache, no change costs %d objects up and %d bytes down", f.dest.puts, f.dest.down)
	}
	f.expect(first.Name, before)
	f.expect(second.Name, v.fingerprint())
}

func TestAnInterruptedBackupResumesElsewhere(t *testing.T) {
	f := newFixture(t)
	v := newSparse(64 << 20)
	v.fill(f.random, 0, 3000)
	f.dest.cut, f.dest.changesLeft = true, 4
	if _, err := f.try(v); !errors.Is(err, errCut) {
		t.Fatal(err)
	}
	f.dest.cut = false
	f.newLeader()
	v.fill(f.random, 5, 1) // has been uploaded, and changes before the next attempt
	delete(v.blocks, 6)
	b := f.save(v)
	if f.dest.up > 3000*block/2 {
		t.Errorf("the second attempt uploads %d of %d bytes", f.dest.up, 3000*block)
	}
	f.expect(b.Name, v.fingerprint())
}

// Whatever is cut off where, every listed backup restores, and the repository does not grow without bound.
func TestRandomHistory(t *testing.T) {
	f := newFixture(t)
	v := newSparse(4 << 20)
	v.fill(f.random, 0, 500)
	saved := map[time.Time]string{}
	for step := range 40 {
		switch f.random.IntN(8) {
		case 0:
			first := f.random.Int64N(1000)
			for i := range f.random.Int64N(200) {
				delete(v.blocks, first+i)
			}
		case 1: // the claim gets another volume
			v.size = int64(3+f.random.IntN(3)) << 20
			for number := v.size / block; number < 2000; number++ {
				delete(v.blocks, number)
			}
		case 2:
			f.newLeader()
		}
		for range 10 {
			v.fill(f.random, f.random.Int64N(1200), 1+f.random.Int64N(20))
		}
		f.dest.cut, f.dest.changesLeft = f.random.IntN(2) == 0, f.random.IntN(7)
		b, err := f.try(v)
		saved[f.now] = v.fingerprint()
		if err != nil && !errors.Is(err, errCut) {
			t.Fatalf("step %d: %v", step, err)
		}
		names, listErr := f.repo.Names(t.Context())
		f.must(listErr)
		for _, name := range names {
			f.expect(name, saved[backup.TimeOf(name)])
		}
		if err != nil {
			continue
		}
		objects, err := f.dest.List(t.Context(), "")
		f.must(err)
		summary := backup.Summarize(objects)[0]
		if summary.Backups > 3 || summary.SizeBytes > 4*5<<20 || b.Volumes[0].DataBytes != int64(len(v.blocks))*block {
			t.Fatalf("step %d: %+v, %d data bytes for %d blocks", step, summary, b.Volumes[0].DataBytes, len(v.blocks))
		}
	}
}

func TestSmallPacksAreMerged(t *testing.T) {
	f := newFixture(t)
	v := newSparse(4 << 20)
	var b repository.Backup
	for i := range int64(80) {
		v.fill(f.random, i, 1)
		b = f.save(v)
	}
	if n := len(f.files("pack-*")); n > 20 {
		t.Errorf("%d packs", n)
	}
	f.expect(b.Name, v.fingerprint())
}

func TestDamageIsDetectedAndTheNextBackupHeals(t *testing.T) {
	edit := func(change func([]byte) []byte) func(*fixture, []string) {
		return func(f *fixture, packs []string) {
			data, err := os.ReadFile(packs[0])
			f.must(err)
			f.must(os.WriteFile(packs[0], change(data), 0o600))
		}
	}
	flip := func(at int) func(*fixture, []string) {
		return edit(func(data []byte) []byte { data[(at+len(data))%len(data)] ^= 1; return data })
	}
	for name, damage := range map[string]func(*fixture, []string){
		"magic": flip(0), "salt": flip(15), "length": flip(31), "index": flip(50), "data": flip(-100), "tag": flip(-1),
		"truncated": edit(func(data []byte) []byte { return data[:len(data)-1] }),
		"extended":  edit(func(data []byte) []byte { return append(data, 0) }),
		"emptied":   edit(func([]byte) []byte { return nil }),
		"missing":   func(f *fixture, packs []string) { f.must(os.Remove(packs[0])) },
		"swapped":   func(f *fixture, packs []string) { f.must(os.Rename(packs[1], packs[0])) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			v := newSparse(4 << 20)
			v.fill(f.random, 0, 300)
			b := f.save(v)
			damage(f, f.files("pack-*"))
			if _, err := f.restore(b.Name); !errors.Is(err, backup.ErrDamaged) {
				t.Fatalf("restore: %v", err)
			}
			if err := f.repo.Verify(t.Context(), b.Volumes[0].Content); !errors.Is(err, backup.ErrDamaged) {
				t.Fatalf("verify: %v", err)
			}
			f.expect(f.save(v).Name, v.fingerprint())
		})
	}
}

func TestAnOldManifestCannotPassForANewOne(t *testing.T) {
	f := newFixture(t)
	v := newSparse(1 << 20)
	v.fill(f.random, 0, 10)
	f.save(v)
	f.must(os.Link(f.files("backup-*")[0], filepath.Join(f.dir, f.key.ID(), "backup-2-20310101T000000Z")))
	if _, err := f.repo.Newest(t.Context(), time.Time{}); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("the newest backup: %v", err)
	}
	if b, err := f.repo.Newest(t.Context(), f.now); err != nil || !strings.HasPrefix(b.Name, "1-") {
		t.Errorf("the backup before: %q, %v", b.Name, err)
	}
	// Backups go on, but no pack is collected while a manifest cannot be read.
	f.keep.Last = 1
	v.fill(f.random, 0, 10)
	b, err := f.try(v)
	if !errors.Is(err, backup.ErrDamaged) || len(f.files("pack-*")) != 2 {
		t.Errorf("%v, with the packs %v", err, f.files("pack-*"))
	}
	f.expect(b.Name, v.fingerprint())
}

func TestASecondWriterIsNoticed(t *testing.T) {
	f := newFixture(t)
	round, err := repository.Open(f.dest, f.key, "").Begin(t.Context())
	f.must(err)
	f.save(newSparse(1 << 20))
	if _, err := round.Commit(t.Context(), repository.Backup{Time: f.now}); err == nil {
		t.Error("the round commits after another writer has pruned")
	}
}

func TestAnotherKeyLeavesTheRepositoryAlone(t *testing.T) {
	f := newFixture(t)
	v := newSparse(1 << 20)
	v.fill(f.random, 0, 10)
	b, old := f.save(v), f.key
	f.key = backup.Key{2}
	f.newLeader()
	for range 5 {
		f.save(newSparse(1 << 20))
	}
	f.key = old
	f.expect(b.Name, v.fingerprint())
}

func TestTheDestinationSeesNoPlainText(t *testing.T) {
	f := newFixture(t)
	text := []byte(strings.Repeat("card 4111111111111111 ", 1000)) // not a whole number of blocks
	b := f.save(repository.FileView(bytes.NewReader(text), int64(len(text))))
	for _, file := range f.files("*") {
		data, err := os.ReadFile(file)
		f.must(err)
		if all := file[len(f.dir):] + string(data); strings.Contains(all, "4111111111") || strings.Contains(all, "ledger") {
			t.Errorf("%s reveals content", file)
		}
	}
	if got, err := f.repo.ReadAll(t.Context(), b.Volumes[0].Content, 1<<20); err != nil || !bytes.Equal(got, text) {
		t.Errorf("%d of %d bytes, %v", len(got), len(text), err)
	}
}

func TestTicket(t *testing.T) {
	f := newFixture(t)
	owner, err := age.GenerateX25519Identity()
	f.must(err)
	stranger, err := age.GenerateX25519Identity()
	f.must(err)
	ticket := backup.Ticket{Site: "s1", Location: backup.Location{Kind: backup.Hub, Address: "s1"}, Key: f.key}
	sealed, err := ticket.Seal([]age.Recipient{owner.Recipient()})
	f.must(err)
	round, err := f.repo.Begin(t.Context())
	f.must(err)
	f.must(errors.Join(round.PutTicket(t.Context(), sealed), round.PutTicket(t.Context(), sealed)))
	sealed, err = repository.SealedTicket(t.Context(), f.dest, f.key.ID())
	f.must(err)
	if got, err := backup.OpenTicket(sealed, []age.Identity{stranger, owner}); err != nil || got != ticket || f.dest.puts != 1 {
		t.Errorf("%v, %v, after %d uploads", got, err, f.dest.puts)
	}
	if _, err := backup.OpenTicket(sealed, []age.Identity{stranger}); !errors.Is(err, backup.ErrWrongKey) {
		t.Errorf("another key: %v", err)
	}
	if _, err := backup.OpenTicket(sealed[:len(sealed)-1], []age.Identity{owner}); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("truncated: %v", err)
	}
	if text := fmt.Sprintf("%v %+v", ticket, ticket); strings.Contains(text, "1 0 0") {
		t.Errorf("the key is printed: %s", text)
	}
}

package repository_test

import "testing"

func TestAnInterruptedRestoreContinues(t *testing.T) {
	f, v := newFixture(t), newSparse(64<<20)
	v.fill(f.random, 0, 3000)
	f.save(v)
	v.fill(f.random, 100, 300)
	delete(v.blocks, 7)
	c := f.save(v).Volumes[0].Content
	if len(c.Packs) < 3 {
		t.Fatalf("the backup has only %d packs", len(c.Packs))
	}
	for done := range len(c.Packs) + 1 {
		target, part := newSparse(v.size), c
		part.Packs = c.Packs[:done]
		f.must(f.repo.Restore(t.Context(), part, target))
		f.newLeader()
		f.dest.down = 0
		if kept := f.repo.Restored(t.Context(), c, target); kept != done || f.dest.down > int(c.DataBytes/100) {
			t.Errorf("of %d packs, %d are kept, which took %d bytes to find", done, kept, f.dest.down)
		}
		delete(target.blocks, 1500) // a power cut has lost it
		part.Packs = c.Packs[f.repo.Restored(t.Context(), c, target):]
		if f.must(f.repo.Restore(t.Context(), part, target)); target.fingerprint() != v.fingerprint() {
			t.Errorf("the content is wrong after an interruption at pack %d", done)
		}
		if target.fill(f.random, 9000, 1); f.repo.Restored(t.Context(), c, target) != 0 {
			t.Error("a target with foreign data is not emptied")
		}
	}
}

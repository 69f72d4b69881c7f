package snapshot

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

// Place is a store with a name for people.
type Place struct {
	Name  string
	Store Store
	// Keep is how many of each series stay there; 0: as many as on this server; negative: all, somebody else removes them.
	Keep int
	// SignerOf tells who signed a snapshot there. It is nil for a server of this site, which gives what it has, too. Elsewhere others may keep theirs, such as
	// the site that was here before a fire: only what this site's own key has signed is counted and removed.
	SignerOf func(ctx context.Context, name string) (Signer, error)
}

const (
	putTimeout = 30 * time.Minute
	slowAfter  = 10 * time.Minute // a round that takes longer is told
	leaveAfter = 2 * time.Second  // at the end: nothing that waits for a share that hangs can be ended
)

// errand is what a Keeper does about one place. Each runs on its own: a share that hangs keeps no copy from the other places.
type errand struct {
	err     error
	since   time.Time         // when the round began that runs; zero: none does
	signers map[string]Signer // of snapshots there; read once, by the round that runs
}

// spreadAll begins a round for each place whose last one has ended.
func (k *Keeper) spreadAll(ctx context.Context, places []Place, deleted []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for name := range k.errands {
		if !slices.ContainsFunc(places, func(p Place) bool { return p.Name == name }) { // such as a server that was replaced
			delete(k.errands, name)
		}
	}
	for _, p := range places {
		e := k.errands[p.Name]
		if e == nil {
			e = &errand{signers: map[string]Signer{}}
			k.errands[p.Name] = e
		}
		if !e.since.IsZero() {
			continue
		}
		e.since = k.cfg.Now()
		k.running.Go(func() {
			err := k.spread(ctx, p, deleted, e.signers)
			k.mu.Lock()
			defer k.mu.Unlock()
			if err != nil && e.err == nil && ctx.Err() == nil { // told once; Problems tells it as long as it lasts
				k.log.Warn("snapshots are not copied", "to", p.Name, "err", err)
			}
			e.err, e.since = err, time.Time{}
		})
	}
}

// awaitErrands returns when all rounds have ended, or hang.
func (k *Keeper) awaitErrands() {
	ended := make(chan struct{})
	go func() { k.running.Wait(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(leaveAfter):
		k.log.Warn("a copy of snapshots hangs, and is left behind")
	}
}

// placeProblems is called with the lock held.
func (k *Keeper) placeProblems() (out []error) {
	for name, e := range k.errands {
		if e.err != nil {
			out = append(out, fmt.Errorf("snapshots are not copied to %s: %w", name, e.err))
		} else if took := k.cfg.Now().Sub(e.since); !e.since.IsZero() && took > slowAfter {
			out = append(out, remedy.Wrap(fmt.Errorf("copying snapshots to %s has taken %s, and has not ended", name, took.Round(time.Minute)), "check that it answers: a share that hangs has to be mounted again"))
		}
	}
	return out
}

// spread brings to a place what of ours belongs there and is not there yet, newest first, fetches what only another server has, and removes what is
// too many.
func (k *Keeper) spread(ctx context.Context, p Place, deleted []string, signers map[string]Signer) error {
	ctx, cancel := context.WithTimeout(ctx, putTimeout)
	defer cancel()
	keep := p.Keep
	if keep == 0 {
		keep = k.cfg.Keep
	}
	theirs, err := p.Store.List(ctx)
	if err != nil {
		return err
	}
	mine, err := k.cfg.Maker.Folder.List(ctx)
	if err != nil {
		return err
	}
	counted := theirs
	if p.SignerOf != nil {
		counted = k.signedHere(ctx, p, theirs, signers)
	}
	var taken error
	for _, i := range slices.Backward(mine) {
		if named(theirs, i.Name) {
			if p.SignerOf != nil && !named(counted, i.Name) && taken == nil {
				taken = k.taken(ctx, i.Name, signers[i.Name])
			}
			continue
		}
		if tooMany(counted, i, keep, k.cfg.Now()) {
			continue
		}
		if err := copyTo(ctx, k.cfg.Maker.Folder, p.Store, i.Name); err != nil {
			return err
		}
		counted = append(counted, i)
	}
	if p.SignerOf == nil {
		if err := k.fetch(ctx, p, theirs, mine, deleted); err != nil {
			return err
		}
	}
	return errors.Join(taken, prune(ctx, p.Store, counted, keep, k.cfg.Now()))
}

// taken tells when what a place has under the name of a snapshot, by this signer, is not that snapshot: names are times, and other sites save at night, too.
func (k *Keeper) taken(ctx context.Context, name string, there Signer) error {
	here, err := k.cfg.Maker.Folder.SignerOf(ctx, name)
	if err != nil || there == "" || here == there {
		return nil //nolint:nilerr // it is not known whose one of them is
	}
	return remedy.Wrap(fmt.Errorf("another site has a snapshot there with the name %s", name), "give each site a directory of its own")
}

// fetch takes over what only another server has, such as one that somebody has saved there: it would be lost with that box.
func (k *Keeper) fetch(ctx context.Context, p Place, theirs, mine []Info, deleted []string) error {
	for _, i := range slices.Backward(theirs) {
		if named(mine, i.Name) || slices.Contains(deleted, i.Name) || tooMany(mine, i, k.cfg.Keep, k.cfg.Now()) {
			continue
		}
		err := copyTo(ctx, p.Store, k.cfg.Maker.Folder, i.Name)
		if errors.Is(err, ErrNone) { // deleted there since
			continue
		}
		if err != nil {
			return err
		}
		mine = append(mine, i)
	}
	return nil
}

// signedHere are those of a place that this site has made. Of one whose signer cannot be read nobody knows that it may go.
func (k *Keeper) signedHere(ctx context.Context, p Place, infos []Info, signers map[string]Signer) (out []Info) {
	keys, err := LoadKeys(filepath.Join(k.cfg.Maker.DataDir, filepath.FromSlash(KeyFile)))
	if err != nil {
		return nil
	}
	for _, i := range infos {
		if signers[i.Name] == "" {
			if signers[i.Name], err = p.SignerOf(ctx, i.Name); err != nil {
				continue
			}
		}
		if slices.ContainsFunc(keys, func(key Key) bool { return key.Signer() == signers[i.Name] }) {
			out = append(out, i)
		}
	}
	return out
}

func named(infos []Info, name string) bool {
	return slices.ContainsFunc(infos, func(i Info) bool { return i.Name == name })
}

// tooMany tells whether a snapshot that came to these would be removed at once.
func tooMany(infos []Info, more Info, keep int, now time.Time) bool {
	return keep > 0 && named(Surplus(append(slices.Clone(infos), more), keep, now), more.Name)
}

func copyTo(ctx context.Context, from, to Store, name string) error {
	r, err := from.Get(ctx, name)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := to.Put(ctx, name, r); err != nil {
		return fmt.Errorf("copy snapshot %s: %w", name, err)
	}
	return nil
}

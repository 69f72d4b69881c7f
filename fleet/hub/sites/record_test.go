package sites_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
)

// changeAtRandom makes one change of any kind to one of a few sites.
func changeAtRandom(t *testing.T, s *sites.Store, r *rand.Rand) error {
	ctx, name := t.Context(), fmt.Sprint("s", r.IntN(4))
	app := func() string { return fmt.Sprint("app", r.IntN(3)) }
	bundle := func() wire.Digest { return wire.DigestOf([]byte{byte(r.IntN(2))}) }
	var err error
	switch r.IntN(14) {
	case 12, 13: // as enrolments do with their tokens
		err = s.ChangeObject(ctx, sites.KindToken, app(), func([]byte) ([]byte, error) { return []byte("{}"), nil })
	case 0:
		_, err = s.Create(ctx, site(name))
	case 1:
		if r.IntN(4) == 0 {
			_, err = s.Delete(ctx, name, "")
		}
	case 2:
		err = s.Modify(ctx, name, func(o *api.Site) (bool, error) {
			o.Labels = map[string]string{"app": app()}
			return true, []error{nil, sites.ErrConflict}[r.IntN(2)]
		})
	case 3:
		err = s.Connected(ctx, name, "hub", wire.Hello{Node: app(), Generation: r.Int64N(2)})
	case 4:
		err = s.Disconnected(ctx, name, "hub")
	case 5:
		err = s.SetTerms(ctx, map[string]sites.Terms{name: {Gates: map[string]sites.Gate{app(): {Activation: wire.ActivateQueued}}}})
	case 6, 7:
		_, err = s.Assign(ctx, []sites.Assignment{{
			Site: name, Release: fmt.Sprint("r", r.IntN(2)), Apart: map[string]string{app(): "r0"},
			Apps: []wire.App{{Name: app(), Bundle: bundle(), Variables: map[string]any{"lanes": r.IntN(2)}}},
		}})
	default:
		status := wire.AppStatus{Name: app(), Bundle: bundle(), Wanted: bundle(), State: wire.StateHealthy}
		if r.IntN(2) == 0 {
			status.State, status.Wait = wire.StatePending, wire.Wait{Reason: wire.WaitWindow, Until: time.Unix(2e9, 0)}
		}
		_, err = s.Report(ctx, name, &wire.Report{All: r.IntN(4) == 0, Apps: []wire.AppStatus{status}, Gone: []string{app()}[:r.IntN(2)]})
	}
	if errors.Is(err, sites.ErrNotFound) || errors.Is(err, sites.ErrExists) || errors.Is(err, sites.ErrConflict) {
		return nil
	}
	return err
}

func everything(t *testing.T, s *sites.Store) (all []any) {
	t.Helper()
	var names []string
	checktest.NoError(t, s.EachSeat(t.Context(), nil, func(seat *sites.Seat) { all, names = append(all, *seat), append(names, seat.Site) }))
	for _, name := range names {
		state := checktest.Must(s.State(t.Context(), name))
		desired, err := state.Desired(t.Context())
		all = append(all, state.Site.ResourceVersion, state.Site.Status.Apps, state.Apps(), desired, err)
	}
	return append(all, checktest.Must(s.CountApps(t.Context())))
}

// Whatever two processes have written at the same time, both answer as one does that has nothing cached.
func TestCachesAgreeWithTheDatabase(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		seed := rand.Uint64()
		t.Log("seed", seed)
		stores := []*sites.Store{open(), open()}
		for round := range 8 {
			var wg sync.WaitGroup
			for i := range 8 {
				wg.Go(func() {
					r := rand.New(rand.NewPCG(seed, uint64(8*round+i)))
					for range 12 {
						if err := changeAtRandom(t, stores[i%2], r); err != nil {
							t.Error(err)
						}
					}
				})
			}
			wg.Wait()
			fresh := open()
			want := everything(t, fresh)
			checktest.NoError(t, fresh.Close())
			for i, s := range stores {
				if got := everything(t, s); !reflect.DeepEqual(got, want) {
					t.Fatalf("round %d, store %d:\n got %+v\nwant %+v", round, i, got, want)
				}
			}
		}
	})
}

func TestSealedSecretsGoWithTheirSite(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s, ctx := open(), t.Context()
		create(t, s, site("a"), site("b"))
		sealed := func(name string) map[sites.SealedKey][]byte {
			var got sites.Sealed
			checktest.NoError(t, checktest.Must(s.State(ctx, name)).ReadSealed(ctx, &got))
			return got.Stored
		}
		err := errors.Join(
			s.ChangeSealed(ctx, "a", map[sites.SealedKey][]byte{{1}: []byte("old"), {2}: []byte("stays")}),
			s.ChangeSealed(ctx, "a", map[sites.SealedKey][]byte{{1}: nil, {3}: []byte("new")}))
		want := map[sites.SealedKey][]byte{{2}: []byte("stays"), {3}: []byte("new")}
		if err != nil || !reflect.DeepEqual(sealed("a"), want) || len(sealed("b")) != 0 {
			t.Fatalf("a has %q, b has %q: %v", sealed("a"), sealed("b"), err)
		}
		checktest.Must(s.Delete(ctx, "a", ""))
		create(t, s, site("a"))
		if got := sealed("a"); len(got) != 0 {
			t.Errorf("a new site of the same name has %q", got)
		}
	})
}

// A watcher that starts far behind may miss states in the middle, but no change of labels and no site's last state.
func TestWatchFromFarBehind(t *testing.T) {
	s, ctx := open(t, sites.Config{Path: filepath.Join(t.TempDir(), "sites.db")}), t.Context()
	const count, rounds = 200, 20
	seen := map[string]time.Time{}
	for i := range count {
		create(t, s, site(fmt.Sprint("s", i)))
		seen[fmt.Sprint("s", i)] = time.Time{}
	}
	from := checktest.Must(s.List(ctx, nil, "", 0)).Version
	for round := range rounds {
		for name := range seen {
			seen[name] = time.Unix(int64(1+round), 0)
		}
		err := s.SeenAt(ctx, seen)
		if round == 0 && err == nil {
			err = s.Modify(ctx, "s1", func(o *api.Site) (bool, error) { o.Labels = map[string]string{"new": ""}; return true, nil })
			delete(seen, "s0")
		}
		checktest.Must(s.Current(ctx, nil)) // the feed has caught up
		checktest.NoError(t, err)
	}
	w := checktest.Must(s.Watch(from))
	w.Stop()
	events, relabelled, last := 0, false, map[string]int64{}
	for e := range w.Events() {
		events, last[e.Site.Name] = events+1, e.Site.Status.LastSeen.Unix()
		relabelled = relabelled || len(e.Before) != len(e.Site.Labels)
	}
	if events >= (count-1)*rounds || !relabelled || len(last) != count || last["s0"] != 1 || last["s1"] != rounds {
		t.Errorf("%d events, relabelled %v, last states %v", events, relabelled, last)
	}
}

func TestRelativePath(t *testing.T) {
	t.Chdir(t.TempDir())
	create(t, open(t, sites.Config{Path: "sites.db"}), site("a"))
}

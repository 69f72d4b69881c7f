package election_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/kube/election"
)

func TestWorkFollowsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leads, unconfirmed atomic.Bool
		var begun, works atomic.Int32
		fail := make(chan error)
		f := election.Follow(election.FollowConfig{
			Name: "work", Leads: leads.Load,
			Confirm: func(context.Context) error {
				if unconfirmed.Load() {
					return errors.New("no majority")
				}
				return nil
			},
			Fatal: func(err error) bool { return err.Error() == "stuck" },
		}, func(ctx context.Context) error {
			begun.Add(1)
			works.Add(1)
			defer works.Add(-1)
			select {
			case err := <-fail:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}, slog.New(slog.DiscardHandler))
		ended := make(chan error, 1)
		start := func() { go func() { ended <- f.Run(t.Context(), func() {}) }() }
		start()
		want := func(step string, nowWorks, hasBegun int32) {
			t.Helper()
			time.Sleep(3 * time.Second)
			synctest.Wait()
			if works.Load() != nowWorks || begun.Load() != hasBegun || f.Working() != (nowWorks == 1) {
				t.Errorf("%s: works %d, begun %d, want %d and %d", step, works.Load(), begun.Load(), nowWorks, hasBegun)
			}
		}
		want("another server leads", 0, 0)
		unconfirmed.Store(true)
		leads.Store(true)
		want("it believes that it leads, and nobody confirms it", 0, 0)
		unconfirmed.Store(false)
		want("it leads", 1, 1)
		leads.Store(false)
		want("it does not lead any more", 0, 1)
		leads.Store(true)
		want("it leads again", 1, 2)
		for _, cause := range []string{"broken", "stuck"} {
			fail <- errors.New(cause)
			if err := <-ended; err == nil || err.Error() != cause {
				t.Errorf("work that failed with %q ended it with %v", cause, err)
			}
			start()
		}
		want("started again, it works again", 1, 4)
		fail <- nil
		if err := <-ended; !errors.Is(err, run.ErrStoppedEarly) {
			t.Errorf("work that ended although this server leads ended it with %v", err)
		}
	})
}

// TestWorkThatCannotBeStartedAgain: the failure counts although the lead was lost, and whatever else the work says then does not.
func TestWorkThatCannotBeStartedAgain(t *testing.T) {
	for _, row := range []struct {
		says  error
		wants bool
	}{{errors.New("stuck"), true}, {errors.New("the API went away"), false}} {
		synctest.Test(t, func(t *testing.T) {
			var leads atomic.Bool
			leads.Store(true)
			f := election.Follow(election.FollowConfig{
				Name: "work", Leads: leads.Load, Confirm: func(context.Context) error { return nil },
				Fatal: func(err error) bool { return err.Error() == "stuck" },
			}, func(ctx context.Context) error {
				<-ctx.Done()
				return row.says
			}, slog.New(slog.DiscardHandler))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			time.AfterFunc(time.Second, func() { leads.Store(false) })
			if err := f.Run(ctx, func() {}); (err != nil) != row.wants {
				t.Errorf("after %q it ended with %v", row.says, err)
			}
		})
	}
}

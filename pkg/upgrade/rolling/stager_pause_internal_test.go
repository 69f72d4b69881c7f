package rolling

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/contract/staging"
)

func TestAPausedBinaryIsNotDownloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStagingShop(t)
		c, _ := s.lead(t.Context(), t, "n1")
		stager := c.Stager(noImages{})
		go stager.Run(t.Context(), nil, func() {})
		for _, step := range []struct{ paused, complete bool }{{true, false}, {false, true}, {true, true}} {
			stager.Want([]staging.Set{{App: "atoll", Bundle: "b", Role: staging.Staging, Binaries: []staging.Binary{s.binary}, Paused: step.paused}})
			time.Sleep(time.Hour)
			p := stager.Progress("atoll", "b")
			if p.Complete != step.complete || p.Paused == step.complete || p.Problem != nil || (s.fetches.Load() == 1) != step.complete {
				t.Errorf("%+v: %+v after %d downloads", step, p, s.fetches.Load())
			}
		}
	})
}

package cli

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/term"
)

func TestAwaitRollout(t *testing.T) {
	const down, pending = "the hub is down", ""
	for _, row := range []struct {
		states []string // the last one stays
		want   error
	}{
		{[]string{pending, down, api.RolloutDone}, nil},
		{[]string{api.RolloutHeld, pending, api.RolloutDone}, nil},
		{[]string{pending, api.RolloutHalted}, term.ErrProblems},
		{[]string{pending, down}, io.EOF},
		{[]string{pending}, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			calls := 0
			err := awaitRollouts(ctx, io.Discard, waitGoal{}, func() ([]*api.Rollout, error) {
				var r api.Rollout
				r.Status.State = row.states[min(calls, len(row.states)-1)]
				if calls++; r.Status.State == down {
					return nil, io.EOF
				}
				return []*api.Rollout{&r}, nil
			})
			if !errors.Is(err, row.want) {
				t.Errorf("%q: %v, want %v", row.states, err, row.want)
			}
		})
	}
}

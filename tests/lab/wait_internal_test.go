package lab

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestDeadlineFollowsTheLoad(t *testing.T) {
	for _, row := range []struct {
		name                  string
		busyFrom, busyTo, end time.Duration
	}{
		{"idle", 0, 0, 10 * time.Second},
		{"busy throughout", 0, time.Hour, 40 * time.Second},
		{"the load comes during the wait", 5 * time.Second, time.Hour, 25 * time.Second},
		{"the load ends during the wait", 0, 8 * time.Second, 16 * time.Second},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				ctx, cancel := deadline(t.Context(), 10*time.Second, "forming", func() float64 {
					if at := time.Since(began); at >= row.busyFrom && at < row.busyTo {
						return 4
					}
					return 1
				})
				defer cancel()
				<-ctx.Done()
				cause, want := context.Cause(ctx).Error(), fmt.Sprintf("forming took longer than %s (10s on an idle", row.end)
				if time.Since(began) != row.end || !strings.HasPrefix(cause, want) || !strings.Contains(cause, "load ") {
					t.Errorf("ended after %s: %s", time.Since(began), cause)
				}
			})
		})
	}
}

type finalError struct{ error }

func (finalError) Final() {}

func TestPoll(t *testing.T) {
	notYet, lost := errors.New("not yet"), finalError{errors.New("data is lost")}
	for _, row := range []struct {
		name     string
		findings []error // after these, the check hangs
		want     error
	}{
		{"success", []error{notYet, notYet, nil}, nil},
		{"a final error", []error{notYet, fmt.Errorf("read: %w", lost), nil}, lost},
		{"the finding before an interrupted check", []error{notYet}, notYet},
		{"only an interrupted check", nil, context.Canceled},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := Deadline(t.Context(), time.Minute, "the step")
				defer cancel()
				calls := 0
				err := Poll(ctx, func(ctx context.Context) error {
					calls++
					if calls <= len(row.findings) {
						return row.findings[calls-1]
					}
					<-ctx.Done()
					return ctx.Err()
				})
				if !errors.Is(err, row.want) {
					t.Errorf("got %v, want %v", err, row.want)
				}
			})
		})
	}
}

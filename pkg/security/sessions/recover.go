package sessions

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

const reportEvery = time.Second

func (s *Service) prepareRecovery(ctx context.Context, r session.Request) (_ action, discard func(), err error) {
	if s.cfg.Recover == nil {
		return nil, nil, refusal(http.StatusConflict, remedy.Wrap(fmt.Errorf("node %s has no datastore to recover", s.cfg.Node), "name a server, or only the site"))
	}
	if _, err := s.cfg.Recover(ctx, survivor.Request{}); errors.Is(err, survivor.ErrStarting) {
		return nil, nil, refusal(http.StatusServiceUnavailable, err)
	}
	return func(ctx context.Context, conn *stream.Conn) (string, error) { return s.recover(ctx, conn, r) }, func() {}, nil
}

// recover takes the step, and then sends reports as Stdout for as long as the site works on a recovery.
func (s *Service) recover(ctx context.Context, conn *stream.Conn, r session.Request) (outcome string, err error) {
	if err := awaitStart(conn); err != nil {
		return "", err
	}
	out := reporter{session.NewSender(conn)}
	for step := r.Recovery; ; step = (survivor.Request{Alive: step.Alive}) {
		report, err := s.cfg.Recover(ctx, step)
		if err != nil {
			return err.Error(), out.fail(err)
		}
		if err := out.report(report); err != nil {
			return "", err
		}
		if r.DryRun || !report.Quorum || report.Recovery == nil || report.Settled {
			if outcome = "reported"; r.Recovery.Begin {
				outcome = "restarting to recover"
			}
			return outcome, out.exit(0)
		}
		select {
		case <-conn.Done():
			return "", context.Canceled
		case <-time.After(reportEvery):
		}
	}
}

package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// request passes from a running server to its next start.
type request struct {
	survivor.Request
	// Refused is set once a start has taken the request, and stays if the recovery did not happen.
	Refused *survivor.Problem `json:"refused,omitempty"`
}

// runRequested runs a requested recovery once, with the safety checks of Survivor. A refusal lets the server start.
func runRequested(ctx context.Context, p layout.Paths, note func(error), log *slog.Logger) error {
	r, err := survivor.Read[request](p.RecoveryRequest)
	if err != nil {
		log.Warn("a request to recover is not carried out", "err", err)
	}
	if r == nil || r.Refused != nil {
		return nil
	}
	r.Refused = survivor.ProblemOf(remedy.Wrap(errors.New("the recovery was interrupted"), "run the command again"))
	if err := survivor.Write(p.RecoveryRequest, r); err != nil {
		return err
	}
	summary, refusal := Survivor(ctx, p.DataDir, false)
	if refusal != nil {
		log.Warn("the recovery is refused", "err", refusal)
		note(fmt.Errorf("a recovery was refused when atoll started: %w", refusal))
		r.Refused = survivor.ProblemOf(refusal)
		return survivor.Write(p.RecoveryRequest, r)
	}
	log.Warn("the server is recovered as the last survivor", "result", summary)
	// A power cut before this write loses only the choice, which the site then asks for again.
	mark, err := survivor.Read[survivor.Recovery](p.Recovered)
	if mark != nil {
		mark.Use, mark.Reopen = r.Use, r.Reopen
		err = survivor.Write(p.Recovered, mark)
	}
	return errors.Join(err, os.Remove(p.RecoveryRequest))
}

package dashboard

import (
	"context"
	"net/http"
)

// refuser is a Backend that knows beforehand which steps of a rollout a user lacks the rights for.
type refuser interface {
	// Refusals returns the reason for each such step.
	Refusals(ctx context.Context, token, rollout string) (map[string]string, error)
}

// refusals is no part of the board, because the answer for one rollout may take a pass over all sites.
func (d *Dashboard) refusals(w http.ResponseWriter, r viewing) {
	backend, knows := d.cfg.Backend.(refuser)
	if !knows {
		answer(w, r.Request, struct{}{})
		return
	}
	reasons, err := backend.Refusals(r.Context(), r.token, r.PathValue("name"))
	if err != nil {
		d.fail(w, err)
		return
	}
	answer(w, r.Request, reasons)
}

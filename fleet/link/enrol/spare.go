package enrol

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/spare"
)

// SpareHandler serves the check-ins of blank machines, which share the waiting room and its limits with sites.
// installed is called when an approved machine has installed its node and left the room.
func (s *Service) SpareHandler(installed func(Waiting)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		answer, err := s.checkInSpare(r, installed)
		if err != nil {
			s.refuse(w, r, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answer) // the machine asks again
	}
}

func (s *Service) checkInSpare(r *http.Request, installed func(Waiting)) (none spare.Answer, err error) {
	var q spare.CheckIn
	if err := wire.Decode(r.Body, maxRequest, &q); err != nil {
		return none, errBad{fmt.Errorf("read the request: %w", err)}
	}
	if _, err := age.ParseX25519Recipient(q.Recipient); err != nil {
		return none, errBad{errors.New("the machine's key is not a public age key")}
	}
	from, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		from = r.RemoteAddr
	}
	ctx, key, now := r.Context(), spare.KeyHash(q.Recipient), s.cfg.Now().UTC()
	if err := errors.Join(s.ExpireSpares(ctx), s.tidy(ctx, CodeOf(key), from)); err != nil {
		return none, err
	}
	var entry Waiting
	err = s.cfg.Store.ChangeWaiting(ctx, CodeOf(key), func(w *Waiting) error {
		if w.Key != "" && w.Key != key {
			return fmt.Errorf("%w: another key has the same code", ErrUnknown)
		}
		if w.Spare == nil {
			*w = Waiting{ID: w.ID, Key: key, Since: now, Spare: &spare.Record{Recipient: q.Recipient}}
		}
		w.From, w.Seen, w.Hardware, w.Note = cut(from), now, cut(q.Hardware), "spare"
		if q.Problem != "" && w.Site != "" {
			w.Note = fmt.Sprintf("spare that failed to install: %.500s", wire.OneLine(q.Problem))
		}
		entry = *w
		return nil
	})
	if err != nil {
		return none, err
	}
	if !q.Installed {
		return spare.Answer{Grant: entry.Spare.Grant}, nil
	}
	if err = s.cfg.Store.DeleteWaiting(ctx, entry.ID); err == nil && entry.Site != "" {
		installed(entry)
	}
	return none, err
}

// ExpireSpares deletes the approvals that no machine has used in time, so that a machine which was lost on its way
// cannot collect a token later.
func (s *Service) ExpireSpares(ctx context.Context) error {
	all, err := s.cfg.Store.Waiting(ctx)
	for _, w := range all {
		if w.Spare != nil && w.Site != "" && s.cfg.Now().After(w.Spare.Expires) {
			err = errors.Join(err, s.cfg.Store.DeleteWaiting(ctx, w.ID))
		}
	}
	return err
}

package recovery

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/versioned"
)

// Kinds of objects in the sites database, each named after a site. Ended recoveries are kept apart, because every
// replica reads the others all the time.
const (
	kindActive  sites.Kind = "recovery"
	kindEnded   sites.Kind = "recovery-ended"
	kindTickets sites.Kind = "backup-tickets"

	format versioned.Format = 1
)

// errUnchanged leaves an object as it is.
var errUnchanged = errors.New("unchanged")

type store struct{ rows *sites.Store }

func decode(body []byte, into any) error {
	if err := format.Check("a recovery record", body); err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// read returns nil if there is no such object.
func read[T any](ctx context.Context, s store, kind sites.Kind, name string) (*T, error) {
	body, err := s.rows.Object(ctx, kind, name)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	v := new(T)
	return v, decode(body, v)
}

// change replaces an object by what edit returns for it. edit gets nil if there is none, and returns nil to write nothing.
func change[T any](ctx context.Context, s store, kind sites.Kind, name string, edit func(*T) (*T, error)) error {
	err := s.rows.ChangeObject(ctx, kind, name, func(old []byte) ([]byte, error) {
		var v *T
		if old != nil {
			v = new(T)
			if err := decode(old, v); err != nil {
				return nil, err
			}
		}
		v, err := edit(v)
		if err != nil {
			return nil, err
		}
		if v == nil {
			return nil, errUnchanged
		}
		body, err := format.Marshal(v)
		if err == nil && bytes.Equal(body, old) {
			err = errUnchanged
		}
		return body, err
	})
	if errors.Is(err, errUnchanged) {
		return nil
	}
	return err
}

// update edits the active record of a recovery, unless another recovery has taken its place.
func (s store) update(ctx context.Context, r *record, edit func(*record)) error {
	return change(ctx, s, kindActive, r.Site, func(now *record) (*record, error) {
		if now == nil || now.ID != r.ID {
			return nil, nil
		}
		edit(now)
		*r = *now
		return now, nil
	})
}

func (s store) active(ctx context.Context) ([]*record, error) {
	bodies, err := s.rows.Objects(ctx, kindActive)
	if err != nil {
		return nil, err
	}
	records := make([]*record, len(bodies))
	for i, body := range bodies {
		records[i] = &record{}
		if err := decode(body, records[i]); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// newest returns a site's last recovery, or nil.
func (s store) newest(ctx context.Context, name string) (*record, error) {
	r, err := read[record](ctx, s, kindActive, name)
	if r != nil || err != nil {
		return r, err
	}
	return read[record](ctx, s, kindEnded, name)
}

// archive moves a record that has ended. The caller holds the lock under which recoveries begin.
func (s store) archive(ctx context.Context, r *record) error {
	if err := change(ctx, s, kindEnded, r.Site, func(*record) (*record, error) { return r, nil }); err != nil {
		return err
	}
	return s.rows.DeleteObject(ctx, kindActive, r.Site)
}

// tickets open the repositories of a site, the newest last. A rebuilt site has a new repository, and the older ones stay
// within reach of --before.
type tickets struct {
	List []ticket `json:"list"`
}

type ticket struct {
	Sealed  []byte    `json:"sealed"`
	SiteKey string    `json:"siteKey"`
	Since   time.Time `json:"since"`
}

const keepTickets = 5

// at returns the ticket that was the newest at a time, or is so now if the time is zero. t may be nil.
func (t *tickets) at(before time.Time) ticket {
	if t == nil || len(t.List) == 0 {
		return ticket{}
	}
	for _, one := range slices.Backward(t.List) {
		if before.IsZero() || !one.Since.After(before) {
			return one
		}
	}
	return t.List[0] // a ticket arrives a little after its first backup
}

func (s store) addTicket(ctx context.Context, name string, added ticket) error {
	known, err := read[tickets](ctx, s, kindTickets, name)
	if err != nil || bytes.Equal(known.at(time.Time{}).Sealed, added.Sealed) {
		return err
	}
	return change(ctx, s, kindTickets, name, func(t *tickets) (*tickets, error) {
		if t == nil {
			t = &tickets{}
		}
		// A site's new ticket, as for another owner's key, must not push out those of the nodes before it.
		if n := len(t.List); n > 1 && t.List[n-1].SiteKey == added.SiteKey && t.List[n-2].SiteKey == added.SiteKey {
			t.List = slices.Delete(t.List, n-2, n-1)
		}
		t.List = append(t.List, added)
		t.List = t.List[max(0, len(t.List)-keepTickets):]
		return t, nil
	})
}

package agent

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const moveTimeout = 3 * time.Minute

// movable is an Identity that can follow an order to another hub; *enrol.Keeper is one.
type movable interface {
	Move(ctx context.Context, freeze sitemove.Freeze) error
}

// hubOf returns the URL and the configured CAs of an identity's hub, which differ from the settings after a move.
func (c Config) hubOf(id enrol.Identity) enrol.Client {
	return enrol.Client{URL: c.Hub, Roots: c.Roots}.For(id)
}

// hubURL is where the site belongs now.
func (c Config) hubURL() string {
	id, _ := c.Identity.Identity()
	return c.hubOf(id).URL
}

// moveNotice is the revision of the hub's last reminder, or 0 once that has been looked at.
type moveNotice struct{ atomic.Int64 }

func (n *moveNotice) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var notice sitemove.Notice
	if err := wire.Decode(r.Body, wire.MaxHello, &notice); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	n.Store(notice.Revision)
}

// followMoves asks about a move when the hub has sent a notice, or refuses the site. A hub does the latter once the site
// has left, so the site also finds its way after a crash in the last step, and from a snapshot made before the move.
func (a *Agent) followMoves(ctx context.Context, t *talk) {
	identity, ok := a.cfg.Identity.(movable)
	if !ok || a.cfg.Versions.Adopted {
		return
	}
	backoff := retry.Backoff{First: a.cfg.Pace.Retry, Max: 60 * a.cfg.Pace.Retry}
	var seen int64
	var next time.Time
	for retry.Sleep(ctx, a.cfg.Pace.Leading) {
		revision := t.move.Swap(0)
		if revision != 0 && revision != seen {
			seen, next = revision, time.Time{}
			backoff.Reset()
		}
		if (revision == 0 && t.client.Status().Refused == nil) || time.Now().Before(next) {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, moveTimeout)
		err := identity.Move(attempt, func() (sitemove.Assigned, func(bool), error) { return a.freeze(t) })
		cancel()
		if err != nil && ctx.Err() == nil && revision != 0 { // without a notice the hub may just be too old for the route
			a.log.Warn("the site stays with its hub", "err", err, "try", remedy.Of(err))
		}
		next = time.Now().Add(backoff.Next())
	}
}

// freeze keeps the assignment and the backups as the new hub has seen them, until the site has left or given up.
func (a *Agent) freeze(t *talk) (assigned sitemove.Assigned, thaw func(mayHaveLeft bool), err error) {
	a.moving.Lock()
	if d := a.depot.Assigned(); d != nil {
		states, _ := t.states.All()
		assigned.Generation, assigned.IssuedAt = d.Generation, d.IssuedAt
		assigned.Apps, err = sitemove.Describe(d.Apps, states, a.store.Read)
		if err == nil && (t.states.Reviewed() == nil || !t.states.Whole()) {
			err = errors.New("a new leader is still checking the site's apps")
		}
	}
	if err != nil {
		a.moving.Unlock()
		return assigned, nil, err
	}
	return assigned, func(mayHaveLeft bool) {
		if mayHaveLeft { // another replica of the old hub may keep the channel open for a moment, and would take an upload
			t.client.Hangup()
		}
		a.moving.Unlock()
	}, nil
}

func writesBackup(r *http.Request) bool {
	return r.Method != http.MethodGet && strings.HasPrefix(r.URL.Path, wire.PathBackups)
}

package gateway

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/versioned"
)

// The site's channel belongs to the leader of its datastore, so a site without quorum has none. Each server then opens a
// rescue channel, which carries sessions and nothing else. The site stays away meanwhile: its alerts fire, and rollouts
// do not wait for it.
const (
	kindRescue   sites.Kind       = "rescue"
	rescueFormat versioned.Format = 1

	rescuesPerSite    = 16
	checkRescuesEvery = 3 * time.Second
	rescueSeparator   = "_" // between site and node in a channel's name; no site's name has one
)

func isRescue(name string) bool { return strings.Contains(name, rescueSeparator) }

// rescueRow tells the other replicas where a rescue channel is.
type rescueRow struct {
	Site string `json:"site"`
	Node string `json:"node"`
	Hub  string `json:"hub"`
}

func (r rescueRow) route() channelRoute {
	return channelRoute{r.Site + rescueSeparator + r.Node, r.Hub}
}
func (r rescueRow) name() string { return r.route().channel + "/" + r.Hub }

// rescues are the rescue channels of this replica.
type rescues struct {
	cfg      Config
	enrol    *enrol.Service
	listener *channel.Listener
	changed  chan struct{}

	mu     sync.Mutex
	leaves map[string]provenLeaf // by the channel's name
}

type provenLeaf struct {
	certificate *x509.Certificate
	at          time.Time
}

func newRescues(cfg Config, service *enrol.Service, nonces *proof.Nonces) *rescues {
	r := &rescues{cfg: cfg, enrol: service, changed: make(chan struct{}, 1), leaves: map[string]provenLeaf{}}
	r.listener = channel.NewListener(channel.ListenerConfig{
		Authenticate: r.authenticate, Nonces: nonces, Log: cfg.Log,
		Handler: func(string, wire.Hello) http.Handler { return http.NotFoundHandler() },
		Changed: func(name string, online bool, _ wire.Hello) {
			cfg.Log.Info("rescue channel", "channel", name, "open", online)
			loop.Wake(r.changed)
		},
	})
	return r
}

func (r *rescues) authenticate(request *http.Request, leaf *x509.Certificate, hello wire.Hello) (string, error) {
	site, err := r.enrol.Authenticate(request, leaf, hello)
	if err != nil {
		return "", err
	}
	if _, _, err := session.SplitNode(site + "/" + hello.Node); err != nil {
		return "", err
	}
	name, others := site+rescueSeparator+hello.Node, 0
	r.mu.Lock()
	defer r.mu.Unlock()
	for other := range r.leaves {
		if other != name && strings.HasPrefix(other, site+rescueSeparator) {
			others++
		}
	}
	if others >= rescuesPerSite {
		return "", fmt.Errorf("site %s has %d rescue channels already", site, others)
	}
	r.leaves[name] = provenLeaf{leaf, time.Now()}
	return name, nil
}

// forgetClosed drops the certificates of closed channels, and reports whether any remain. A new one is kept for a while,
// because its channel opens only after the authentication.
func (r *rescues) forgetClosed() (remain bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.leaves, func(name string, leaf provenLeaf) bool {
		return !r.listener.Online(name) && time.Since(leaf.at) > time.Minute
	})
	return len(r.leaves) > 0
}

// verify closes a channel whose key is no longer the site's. Otherwise a stolen server would get the sessions that are
// meant for its replacement.
func (r *rescues) verify(ctx context.Context, name string) {
	r.mu.Lock()
	leaf := r.leaves[name].certificate
	r.mu.Unlock()
	err := enrol.ErrUnknown
	if leaf != nil {
		_, err = r.enrol.Authenticate(new(http.Request).WithContext(ctx), leaf, wire.Hello{})
	}
	if errors.Is(err, enrol.ErrUnknown) || errors.Is(err, enrol.ErrRevoked) {
		r.listener.Close(name, err.Error())
	}
}

// run keeps the rows of this replica's channels up to date. It does not read the database while there are none.
func (r *rescues) run(ctx context.Context) {
	for {
		var again <-chan time.Time
		busy := r.forgetClosed() // before the rows are read, or a channel that closes meanwhile would keep its row
		if err := r.reconcile(ctx); err != nil || busy {
			if err != nil && ctx.Err() == nil {
				r.cfg.Log.Debug("rescue channels are not recorded yet", "err", err)
			}
			again = time.After(checkRescuesEvery)
		}
		if !loop.WaitUntil(ctx, r.changed, again) {
			return
		}
	}
}

func (r *rescues) reconcile(ctx context.Context) error {
	stored, err := r.rows(ctx)
	if err != nil {
		return err
	}
	var missing []sites.LogEntry
	for _, s := range r.listener.Sessions() {
		r.verify(ctx, s.Site)
		site, node, _ := strings.Cut(s.Site, rescueSeparator)
		if row := (rescueRow{site, node, r.cfg.HubID}); !slices.Contains(stored, row) {
			body, _ := rescueFormat.Marshal(row) // strings always encode
			missing = append(missing, sites.LogEntry{Name: row.name(), Body: body})
		}
	}
	if len(missing) > 0 {
		err = r.cfg.Sites.AppendObjects(ctx, kindRescue, missing)
	}
	for _, row := range stored {
		if r.isGone(ctx, row) {
			err = errors.Join(err, r.cfg.Sites.DeleteObject(ctx, kindRescue, row.name()))
		}
	}
	return err
}

func (r *rescues) isGone(ctx context.Context, row rescueRow) bool {
	if row.Hub == r.cfg.HubID {
		return !r.listener.Online(row.route().channel)
	}
	if r.cfg.Replica == nil {
		return true
	}
	url, _, err := r.cfg.Replica(ctx, row.Hub)
	return url == "" && err == nil // a live replica writes its row again
}

func (r *rescues) rows(ctx context.Context) (rows []rescueRow, err error) {
	bodies, err := r.cfg.Sites.Objects(ctx, kindRescue)
	for _, body := range bodies {
		var row rescueRow
		if rescueFormat.Check("a rescue channel", body) == nil && json.Unmarshal(body, &row) == nil {
			rows = append(rows, row)
		}
	}
	return rows, err
}

// hint continues the explanation why a site is away, if one of its servers has a rescue channel.
func (r *rescues) hint(site string) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	rows, _ := r.rows(ctx) // the explanation holds without the hint
	for _, row := range rows {
		if row.Site == site {
			return fmt.Sprintf("; its server %s has no working leader and takes shells: atoll fleet ssh %s/%[1]s -- atoll status", row.Node, site)
		}
	}
	return ""
}

// sessionRoutes orders a site's channels for a session on node. A server with a rescue channel may be cut off from the
// others, so that channel comes first for sessions on this server and last for any other.
func sessionRoutes(site, node string, ordinary []channelRoute, rows []rescueRow) []channelRoute {
	var own, others []channelRoute
	for _, row := range rows {
		if row.Site == site && row.Node == node {
			own = append(own, row.route())
		} else if row.Site == site {
			others = append(others, row.route())
		}
	}
	return slices.Concat(own, ordinary, others)
}

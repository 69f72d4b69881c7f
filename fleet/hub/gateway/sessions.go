package gateway

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sessions"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

func (g *Gateway) newSessions() *sessions.Service {
	return sessions.New(sessions.Config{
		User: g.cfg.Gate.User, StillValid: g.cfg.StillValid, Rules: g.cfg.Gate.Rules(), Site: g.cfg.Sites.Remembered,
		Dial: g.dialSession, Store: g.cfg.Sites, Keys: g.cfg.SecretKeys, Audit: g.cfg.Audit, Log: g.cfg.Log,
	})
}

func (g *Gateway) dialSession(ctx context.Context, site string, r session.Request) (*stream.Conn, error) {
	rows, err := g.rescues.rows(ctx)
	if err != nil {
		g.cfg.Log.Warn("rescue channels are not known", "site", site, "err", err)
	}
	var conn *stream.Conn
	if r.Kind != session.Recover {
		conn, err = g.dialFirst(ctx, sessionRoutes(site, r.Node, g.routesTo(site), rows), wire.PathSessions+string(r.Kind), r.Header())
	} else if err == nil { // without the rows, a server that is alive would go unnoticed
		conn, err = g.dialRecovery(ctx, site, r, rows)
	}
	if s, ok := g.cfg.Sites.Remembered(site); ok && errors.Is(err, channel.ErrOffline) {
		if refusal := s.Status.Refused(time.Now()); refusal != nil {
			return nil, remedy.Wrap(fmt.Errorf("site %s cannot be reached: %s", site, refusal.Text), "%s", refusal.Remedy)
		}
		return nil, remedy.Wrap(fmt.Errorf("site %s cannot be reached: %s", site, whyUnreachable(s, time.Now())),
			"try again in a minute; if that fails, have somebody at the site check power and uplink")
	}
	return conn, err
}

// RunSessions looks after rescue channels and deletes old recordings until ctx ends.
func (g *Gateway) RunSessions(ctx context.Context, ready func()) error {
	ready()
	var wg sync.WaitGroup
	wg.Go(func() { g.rescues.run(ctx) })
	g.sessions.Prune(ctx)
	wg.Wait()
	return nil
}

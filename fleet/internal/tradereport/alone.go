package tradereport

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/siteauth"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	aloneCheckEvery = 5 * time.Second
	// aloneRepeatEvery keeps the verdict current at the hub; see api.ServerVerdictLasts.
	aloneRepeatEvery = 30 * time.Second
	// postTimeout includes the hub's probe of the site's channel.
	postTimeout = 30 * time.Second
)

// SendAlone posts a server's verdict to the hub while leaderless reports true, until ctx ends. It needs no allow list,
// since it gives the hub no access. A server that is only starting says nothing.
func SendAlone(ctx context.Context, hub channel.ClientConfig, leaderless func() bool, ask func(context.Context) wire.Trade) {
	var sent wire.Trade
	var sentAt time.Time
	for {
		if leaderless() {
			now := ask(ctx)
			worthTelling := now.Cause == wire.CauseNoQuorum || now.State == wire.CannotTrade
			if worthTelling && (!sameCause(now, sent) || time.Since(sentAt) >= aloneRepeatEvery) {
				if err := post(ctx, hub, wire.ServerVerdict{Node: hub.Hello().Node, Trade: now}); err != nil {
					hub.Log.Debug("the hub is not told of the site's verdict", "err", err)
				}
				sent, sentAt = now, time.Now()
			}
		}
		if !retry.Sleep(ctx, aloneCheckEvery) {
			return
		}
	}
}

func post(ctx context.Context, hub channel.ClientConfig, v wire.ServerVerdict) error {
	id, err := hub.Identity()
	if err != nil {
		return err
	}
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	to := siteauth.Hub{URL: cmp.Or(id.URL, hub.URL), Trust: id.TLS, Certificate: id.Certificate, Proxy: hub.Proxy}
	return to.Post(ctx, wire.PathVerdict, body)
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/siterekey"
)

// restartingHub is down for a while, and then has a status and a site that is away.
type restartingHub struct {
	up     time.Time
	status siterekey.Status
	site   api.Site
}

func (h restartingHub) Site(context.Context, string) (*api.Site, error) { return &h.site, nil }

func (h restartingHub) Rekey(context.Context, string) (siterekey.Status, error) {
	if time.Now().Before(h.up) {
		return siterekey.Status{}, errors.New("connection refused")
	}
	return h.status, nil
}

func TestWaitingForARekeyOutlastsTheHubAndSaysWhyItEnds(t *testing.T) {
	order := &siterekey.Order{ID: "a"}
	for want, status := range map[string]siterekey.Status{
		"n2 answers":          {Order: order, Phase: siterekey.Refused, Text: "n2 answers"},
		"withdrawn":           {},
		"the site to connect": {Order: order, Phase: siterekey.Done},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			hub := restartingHub{up: time.Now().Add(5 * time.Minute), status: status}
			_, err := awaitRekey(t.Context(), hub, "store-1", siterekey.Status{Order: order}, time.Hour, &log)
			timedOut := time.Since(hub.up) > 2*rekeyPatience
			if !strings.Contains(fmt.Sprint(err), want) || strings.Count(log.String(), "connection refused") != 1 || timedOut != (status.Phase == siterekey.Done) {
				t.Errorf("want %q, got %v after\n%s", want, err, &log)
			}
		})
	}
}

func TestRekeyWaitsForTheVolumeOfTheStolenNode(t *testing.T) {
	for state, want := range map[string]string{
		"unavailable": "false waiting for unavailable volumes: shop/db",
		"degraded":    "true store-1 is connected and trades, but is at risk: 2 of 3 servers work",
	} {
		hub := restartingHub{site: api.Site{Status: api.SiteStatus{
			Phase:   api.PhaseConnected,
			Trade:   &api.SiteTrade{State: wire.AtRisk, Text: "2 of 3 servers work"},
			Storage: &api.SiteStorage{Volumes: []api.SiteVolume{{Claim: "shop/db", State: state}}},
		}}}
		line, done := tradesAgain(t.Context(), hub, "store-1")
		if got := fmt.Sprint(done, " ", line); got != want {
			t.Errorf("with a volume that is %s: got %q, want %q", state, got, want)
		}
	}
}

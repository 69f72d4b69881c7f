package gateway

import (
	"context"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/link/enrol"
)

// refusalEvery limits the writes that a refused caller causes.
const refusalEvery = 5 * time.Minute

// refused notes a refusal in the site's status. Without the note, the site looks as if it had lost power.
func (g *Gateway) refused(ctx context.Context, r enrol.Refusal) {
	site, ok := g.cfg.Sites.Remembered(r.Site)
	if !ok || (!r.Newer && site.Status.Phase != api.PhaseAway) {
		return
	}
	now := time.Now().UTC().Truncate(time.Second)
	if last := site.Status.Refused(now); last != nil {
		if (last.Newer && !r.Newer) || (last.Newer == r.Newer && now.Sub(last.LastSeen.Time) < refusalEvery) {
			return
		}
	}
	err := g.cfg.Sites.Modify(ctx, r.Site, func(s *api.Site) (bool, error) {
		s.Status.Refusal = describeRefusal(r, now)
		return true, nil
	})
	if err != nil {
		g.cfg.Log.Warn("a site's refusal is not noted", "site", r.Site, "err", err)
	}
}

func describeRefusal(r enrol.Refusal, now time.Time) *api.SiteRefusal {
	const refuses = "the hub refuses a caller with this site's name: "
	withToken := fmt.Sprintf("revoke the site, and restart its servers with the token of `atoll fleet token create --site %s --servers 0`", r.Site)
	out := &api.SiteRefusal{
		Text:   refuses + "its key is newer than the hub's backup",
		Remedy: withToken, Newer: r.Newer, LastSeen: metav1.Time{Time: now},
	}
	switch {
	case r.Waits:
		out.Remedy = fmt.Sprintf("compare the code in `atoll fleet site waiting` with `atoll status` at the site, "+
			"and run `atoll fleet site approve --site %s CODE`", r.Site)
	case !r.Newer:
		out.Text = refuses + "it has a former key, and no server with the present key is connected"
		out.Remedy = "if the caller is a stolen or replaced server, check the site's power and uplink; if the site was restored from an old snapshot, " + withToken
	}
	return out
}

package move

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/backup/recovery"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/sitefacts"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/contract/operation"
)

// departure is the old hub's record.
type departure struct {
	hubapi.Departure
	Site string `json:"site"`
}

// obstacle returns why a site cannot leave now.
func obstacle(k known) error {
	if !k.enrolled() {
		return refuse(fmt.Errorf("no site named %s has enrolled", k.name), "see `atoll fleet site list`")
	}
	st := &k.row.Status
	switch {
	case k.expected():
		return refuse(fmt.Errorf("%s has not arrived here from %s yet", k.name, k.arrival.From), "finish or cancel that move first")
	case st.Adopted:
		return refuse(fmt.Errorf("%s is an adopted cluster, which cannot move", k.name),
			"run `atoll fleet leave` at this hub, and `atoll fleet adopt` at the other")
	case k.identity.Rekey.Open():
		return refuse(fmt.Errorf("%s is replacing its keys", k.name), "finish the rekey first")
	case !k.identity.Revoked.IsZero():
		return refuse(fmt.Errorf("%s is revoked: %s", k.name, k.identity.Reason), "enrol the site again first")
	case st.Outdated():
		return refuse(fmt.Errorf("%s: %s", k.name, api.OutdatedCause), api.OutdatedRemedy)
	}
	switch d := operation.Decide(operation.Move, sitefacts.Busy(k.row), 0); {
	case d.Fact == operation.MixedVersions: // an older server could not read the identity once it leads
		return refuse(fmt.Errorf("%s %s", k.name, d.Reason), "finish the upgrade first")
	case d.Fact == operation.HostUpdate:
		return refuse(fmt.Errorf("%s %s", k.name, d.Reason), "wait until `atoll fleet site show %s` says that the update has ended", k.name)
	case d.Reason != "":
		return refuse(fmt.Errorf("%s %s", k.name, d.Reason), "finish or cancel the restore, or fail back, first")
	}
	return nil
}

func hasLeft(k known) error {
	return refuse(fmt.Errorf("%s has already left for %s", k.name, k.departure.Hub),
		"finish the move with `atoll fleet site move %s --to HUB`; afterwards the site can move back", k.name)
}

// order stores or renews a departure.
func (s *Service) order(ctx context.Context, k known, by string, q hubapi.NewDeparture) error {
	if err := q.Check(); err != nil {
		return route.Fail(http.StatusBadRequest, err)
	}
	switch old := k.departure; {
	case q.Hub == s.cfg.URL:
		return refuse(fmt.Errorf("%s is at this hub already", k.name), "name another hub")
	case old != nil && old.Taken:
		return hasLeft(k)
	case old != nil && (old.Hub != q.Hub || old.Epoch != q.Epoch):
		return refuse(fmt.Errorf("%s is already moving to %s", k.name, old.Hub), "finish or cancel that move first")
	}
	if err := obstacle(k); err != nil {
		return err
	}
	d := departure{hubapi.Departure{NewDeparture: q, Key: k.identity.Key, By: by, Ordered: time.Now().UTC()}, k.name}
	if err := s.write(ctx, kindDeparture, k.name, d); err != nil {
		return err
	}
	if k.departure == nil {
		s.cfg.Audit("site.move", by, "site", k.name, "to", q.Hub, "epoch", q.Epoch)
	}
	return nil
}

func (s *Service) cancelOrder(ctx context.Context, k known, by string) error {
	if k.departure != nil && k.departure.Taken {
		return hasLeft(k)
	}
	err := s.remove(ctx, k.name, kindDeparture)
	if err == nil && k.departure != nil {
		s.cfg.Audit("site.move.cancel", by, "site", k.name, "to", k.departure.Hub, "epoch", k.departure.Epoch)
	}
	return err
}

// answer serves a site's Ask and Take. key is what the sender has proved.
func (s *Service) answer(ctx context.Context, k known, key string, r sitemove.Request) (a sitemove.Answer, err error) {
	d := k.departure
	if d == nil && k.identity.Key != key { // a snapshot from before the move may have been restored
		if d, err = read[departure](ctx, s, sites.KindMoved, k.name); err != nil {
			return a, err
		}
	}
	if d == nil || d.Key != key || (r.Step == sitemove.Take && r.Epoch != d.Epoch) {
		return a, nil
	}
	if !d.Taken {
		if a.Wait, err = s.whyWait(ctx, k); err != nil {
			return a, err
		}
	}
	switch {
	case k.departure == nil:
	case r.Step == sitemove.Take && a.Wait == "" && !d.Taken:
		d.Taken, d.Problem = true, ""
		if err = s.write(ctx, kindDeparture, k.name, d); err == nil {
			s.cfg.Audit("site.move.taken", "system:site:"+k.name, "site", k.name, "to", d.Hub, "epoch", d.Epoch)
		}
	case r.Problem != d.Problem && r.Epoch == d.Epoch && r.Step == sitemove.Ask:
		d.Problem = r.Problem
		err = s.write(ctx, kindDeparture, k.name, d)
	}
	if err == nil && d.Taken && k.enrolled() && k.identity.Key == key {
		err = s.lockOut(ctx, k.name, d.Hub)
	}
	a.Order, a.Taken = &d.Order, d.Taken
	return a, err
}

func (s *Service) whyWait(ctx context.Context, k known) (string, error) {
	if err := obstacle(k); err != nil {
		return err.Error(), nil
	}
	stored, _, err := s.cfg.Backups.Fingerprint(ctx, k.name)
	if err != nil || stored == k.departure.Backups {
		return "", err
	}
	return "the new hub lacks the newest backups", nil
}

// lockOut revokes the site's key, so that no replica serves the site, no rollout waits for it and no alert fires.
func (s *Service) lockOut(ctx context.Context, name, hub string) error {
	if _, err := s.cfg.Enrol.Revoke(ctx, name, "moved to "+hub, true); err != nil {
		return err
	}
	return s.cfg.Sites.Modify(ctx, name, func(row *api.Site) (bool, error) {
		st := &row.Status
		if st.Phase == api.PhaseRevoked {
			return false, nil
		}
		st.Phase, st.Since, st.Hub = api.PhaseRevoked, &metav1.Time{Time: time.Now().UTC().Truncate(time.Second)}, ""
		st.Message = "moved to " + hub + "; repeat `atoll fleet site move` to finish"
		return true, nil
	})
}

// finish deletes a site that has arrived elsewhere. The departure goes last, so that an interrupted call is repeated.
func (s *Service) finish(ctx context.Context, k known, by string, order sitemove.Order) error {
	if err := order.Check(); err != nil {
		return route.Fail(http.StatusBadRequest, err)
	}
	d := k.departure
	switch taken := d != nil && d.Taken; {
	case taken && (d.Hub != order.Hub || (k.enrolled() && k.identity.Key != d.Key)):
		return refuse(fmt.Errorf("%s has left for %s, or has enrolled here again since", k.name, d.Hub), "see `atoll fleet site show %s`", k.name)
	case taken:
	case !k.enrolled():
		return nil
	case k.row.Status.Phase == api.PhaseConnected:
		return refuse(fmt.Errorf("%s is connected to this hub", k.name),
			"if two sets of nodes run as this site, switch one off; otherwise delete the site at the other hub")
	default: // this hub was restored from a backup that was made before the site left
		d = &departure{hubapi.Departure{Key: k.identity.Key, By: by, Ordered: time.Now().UTC(), Taken: true}, k.name}
		d.Order = order
		if err := s.write(ctx, kindDeparture, k.name, d); err != nil {
			return err
		}
	}
	if err := s.write(ctx, sites.KindMoved, k.name, d); err != nil {
		return err
	}
	if err := errors.Join(s.deleteTokens(ctx, k.name), s.deleteBackups(ctx, k.name)); err != nil {
		return err
	}
	if _, err := s.cfg.Sites.Delete(ctx, k.name, ""); ignoreMissing(err) != nil {
		return err
	}
	s.cfg.Audit("site.move.finish", by, "site", k.name, "to", d.Hub, "epoch", d.Epoch)
	return s.remove(ctx, k.name, sites.KindSite, kindArrival, kindDeparture)
}

// deleteBackups forgets the tickets first, so that no recovery begins from backups that are half gone.
func (s *Service) deleteBackups(ctx context.Context, name string) error {
	if err := recovery.Forget(ctx, s.cfg.Sites, name); err != nil {
		return err
	}
	return s.cfg.Backups.DeleteSite(ctx, name)
}

// deleteTokens keeps blank nodes with the site's first install command from founding the site here a second time.
func (s *Service) deleteTokens(ctx context.Context, name string) error {
	tokens, err := s.cfg.Identities.Tokens(ctx)
	for _, t := range tokens {
		if t.Site == name {
			err = errors.Join(err, ignoreMissing(s.cfg.Identities.DeleteToken(ctx, t.ID)))
		}
	}
	return err
}

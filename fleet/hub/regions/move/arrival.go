package move

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"filippo.io/age"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/backup/recovery"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/prose"
)

// regionLabel says where a site is, so it must not travel.
const regionLabel = "fleet.atoll.dev/region"

// arrival is the new hub's record. It stays, for a site that comes a second time from a restored snapshot.
type arrival struct {
	hubapi.Arrival
	UID types.UID `json:"uid"` // of the Site; a later site with the same name has another
	// Suspend is set only when the site comes, because a suspended site is assigned nothing.
	Suspend bool `json:"suspend,omitempty"`
}

func checkArrival(name string, q hubapi.NewArrival) error {
	site := &q.Site
	if site.Object.Name != name || q.Epoch < 1 || q.From == "" || q.From != wire.OneLine(q.From) || len(q.Allow) > wire.MaxApps {
		return errors.New("the request names another site, or lacks the epoch or the old hub")
	}
	if _, err := age.ParseX25519Recipient(site.Identity.Seal); err != nil || !wire.Digest("sha256:"+site.Identity.Key).Valid() {
		return errors.New("the site's keys are invalid")
	}
	if !site.Identity.Revoked.IsZero() {
		return errors.New("the site is revoked")
	}
	for variable, value := range site.Object.Spec.Variables {
		if value.Any() == nil {
			return fmt.Errorf("variable %.100q is not a string, an integer or a boolean", variable)
		}
	}
	if problems := metav1validation.ValidateLabels(site.Object.Labels, field.NewPath("labels")); len(problems) > 0 {
		return problems.ToAggregate()
	}
	return errors.Join(sitemove.CheckApps(site.Apps), recovery.CheckTickets(site.Tickets))
}

// vacant returns an error unless the name is free, only declared, or kept for this move.
func (s *Service) vacant(ctx context.Context, k known, q hubapi.NewArrival) error {
	switch {
	case k.departure != nil && k.departure.Taken:
		return hasLeft(k)
	case !k.identity.Revoked.IsZero() && (k.row != nil || k.identity.Key == q.Site.Identity.Key):
		return refuse(fmt.Errorf("%s is revoked here: %s", k.name, k.identity.Reason), "delete the site here, and give it new keys with `atoll fleet site rekey`")
	case k.expected() && k.arrival.From == q.From:
		return nil
	case k.expected():
		return refuse(fmt.Errorf("a site named %s is expected from %s", k.name, k.arrival.From), "cancel that move first")
	case k.enrolled(), k.row != nil && k.row.Spec.DeclaredIn == "":
		return refuse(fmt.Errorf("the hub already has a site named %s", k.name),
			"if that site is left over from an earlier move, repeat that move; otherwise delete the site there")
	}
	repositories, err := s.cfg.Backups.Repositories(ctx, k.name)
	if err == nil && len(repositories) > 0 { // the copy would delete them
		return refuse(fmt.Errorf("the hub stores backups of an earlier site named %s", k.name),
			"delete them there with `atoll fleet site backups delete %s`", k.name)
	}
	return err
}

// draft returns the Site as this hub will have it. A declaration here decides labels, variables, time zone and network.
func (s *Service) draft(k known, moving hubapi.MovingSite) (*api.Site, error) {
	from, site := moving.Object, objects.NewSite(k.name)
	if k.row != nil {
		site = k.row.DeepCopy()
	}
	if site.Spec.DeclaredIn == "" {
		site.Labels, site.Spec = maps.Clone(from.Labels), from.Spec
		site.Spec.DeclaredIn = ""
		delete(site.Labels, regionLabel)
	}
	site.Annotations, site.Spec.Pin = from.Annotations, ""
	site.Spec.Suspend = from.Spec.Suspend && k.row != nil && k.row.Spec.Suspend // see arrival.Suspend
	if from.Spec.Pin != "" {
		if site.Spec.Pin = s.cfg.Releases.ReleaseOf(moving.PinCommit); site.Spec.Pin == "" {
			return nil, refuse(fmt.Errorf("the site is pinned to %.40s, and no release here has its commit %s", from.Spec.Pin, prose.ShortCommit(moving.PinCommit)),
				"release that commit at the new hub, or remove spec.pin of the Site")
		}
	}
	// The site stays Pending, which raises no alert. Rendering and a restore need the rest before the site reports it.
	st := from.Status
	site.Status = api.SiteStatus{
		Phase: api.PhasePending, EnrolledAt: st.EnrolledAt, Desired: site.Status.Desired, DesiredGeneration: site.Status.DesiredGeneration,
		Agent: st.Agent, Capability: st.Capability, Kubernetes: st.Kubernetes, Nodes: st.Nodes, NodeSettings: st.NodeSettings,
		EncryptedData: st.EncryptedData,
	}
	return site, nil
}

func noRelease() error {
	return refuse(errors.New("the hub has no approved release"), "push the fleet repository to the new hub, and let its rollout finish")
}

// compare returns how the site's apps would change, or refuses the move.
func (s *Service) compare(ctx context.Context, site *api.Site, q hubapi.NewArrival) ([]sitemove.Change, error) {
	assigned, bundles, err := s.cfg.Releases.WouldAssign(ctx, site)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, noRelease()
	} else if err != nil {
		return nil, refuse(err, "correct the new hub's release, or wait until its sources answer")
	}
	offered, err := sitemove.Describe(assigned, nil, func(d wire.Digest) ([]byte, error) { return bundles[d], nil })
	if err != nil {
		return nil, err
	}
	for i, a := range offered {
		bundle, err := wire.DecodeBundle(bundles[a.Bundle])
		if err == nil {
			err = s.cfg.Deliverable(ctx, site.Name, assigned[i], bundle)
		}
		if err != nil {
			offered[i].Problem = wire.OneLine(err.Error())
		}
	}
	changes := sitemove.Compare(q.Site.Apps, offered)
	if err := sitemove.Refusal(changes, q.Allow); err != nil {
		return nil, route.Fail(http.StatusConflict, err)
	}
	return changes, nil
}

// expect reserves the name and stores what travels with the site. The record goes first, so every step can be repeated.
func (s *Service) expect(ctx context.Context, k known, by string, q hubapi.NewArrival) ([]sitemove.Change, error) {
	if err := checkArrival(k.name, q); err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	if err := s.vacant(ctx, k, q); err != nil {
		return nil, err
	}
	site, err := s.draft(k, q.Site)
	if err != nil {
		return nil, err
	}
	changes, err := s.compare(ctx, site, q)
	if err != nil || q.DryRun {
		return changes, err
	}
	record := arrival{UID: site.UID, Suspend: q.Site.Object.Spec.Suspend}
	record.Arrival = hubapi.Arrival{From: q.From, Epoch: q.Epoch, Key: q.Site.Identity.Key, Allow: q.Allow}
	if err := s.write(ctx, kindArrival, k.name, record); err != nil {
		return nil, err
	}
	if k.row == nil {
		_, err = s.cfg.Sites.Create(ctx, site)
	} else {
		_, err = s.cfg.Sites.Update(ctx, site) // fails if the site has connected since it was read
	}
	if errors.Is(err, sites.ErrConflict) || errors.Is(err, sites.ErrExists) {
		return nil, refuse(err, "run the command again")
	} else if err != nil {
		return nil, err
	}
	err = s.cfg.Identities.ChangeSite(ctx, k.name, func(identity *enrol.Site) error {
		*identity = q.Site.Identity
		identity.Name, identity.Token, identity.Enrolled = k.name, "moved by "+by, time.Now().UTC()
		return nil
	})
	if err = errors.Join(err, recovery.ImportTickets(ctx, s.cfg.Sites, k.name, q.Site.Tickets)); err != nil {
		return nil, err
	}
	s.cfg.Audit("site.move.expect", by, "site", k.name, "from", q.From, "epoch", q.Epoch, "allow", strings.Join(q.Allow, ","))
	return changes, nil
}

func (s *Service) cancelArrival(ctx context.Context, k known, by string) error {
	if k.arrival == nil {
		return nil
	}
	if !k.expected() {
		return refuse(fmt.Errorf("%s has arrived here already", k.name), "finish the move, and then move the site back")
	}
	err := errors.Join(s.deleteBackups(ctx, k.name), s.remove(ctx, k.name, sites.KindSite))
	if err != nil {
		return err
	}
	if k.row.Spec.DeclaredIn == "" {
		_, err = s.cfg.Sites.Delete(ctx, k.name, "")
	} else {
		err = s.cfg.Sites.Modify(ctx, k.name, func(row *api.Site) (bool, error) {
			row.Annotations, row.Spec.Pin, row.Spec.Suspend = nil, "", false
			row.Status = api.SiteStatus{Phase: api.PhasePending, Desired: row.Status.Desired, DesiredGeneration: row.Status.DesiredGeneration}
			return true, nil
		})
	}
	if err != nil {
		return err
	}
	s.cfg.Audit("site.move.cancel", by, "site", k.name, "from", k.arrival.From, "epoch", k.arrival.Epoch)
	return s.remove(ctx, k.name, kindArrival)
}

// arrive serves a site's Arrive. The comparison is repeated, because days may have passed since the order.
func (s *Service) arrive(ctx context.Context, k known, cert *x509.Certificate, r sitemove.Request) (none wire.Enrolled, err error) {
	a := k.arrival
	knownMove := a != nil && (a.Epoch == r.Epoch || (a.Epoch > r.Epoch && !k.expected()))
	if !knownMove || k.identity.Key != enrol.KeyHashOf(cert) || !k.identity.Revoked.IsZero() {
		return none, route.Fail(http.StatusForbidden, errors.New("the hub does not expect this site with this key"))
	}
	if k.expected() {
		if err := s.prepare(ctx, k, r); err != nil {
			return none, err
		}
	}
	answer, err := s.cfg.Enrol.CertifyMoved(ctx, k.name, cert)
	if err == nil {
		s.cfg.Audit("site.move.accept", "system:site:"+k.name, "site", k.name, "from", a.From, "epoch", a.Epoch)
	}
	return answer, err
}

// prepare gives the site an assignment that it will accept, and that changes only what the user has allowed.
func (s *Service) prepare(ctx context.Context, k known, r sitemove.Request) error {
	if err := s.cfg.Releases.AssignAsNew(ctx, k.name); err != nil {
		return err
	}
	offered, err := s.assignedApps(ctx, k.name)
	if errors.Is(err, sites.ErrNotFound) {
		return noRelease()
	} else if err != nil {
		return err
	}
	if err := sitemove.Refusal(sitemove.Compare(r.Assigned.Apps, offered), k.arrival.Allow); err != nil && !r.Taken {
		return route.Fail(http.StatusConflict, err)
	}
	if err := s.cfg.Sites.Supersede(ctx, k.name, r.Assigned.Generation, r.Assigned.IssuedAt); err != nil {
		return err
	}
	err = s.cfg.Sites.Modify(ctx, k.name, func(row *api.Site) (bool, error) {
		row.Spec.Suspend = k.arrival.Suspend
		return row.Spec.Suspend, nil
	})
	return errors.Join(err, s.remove(ctx, k.name, sites.KindMoved))
}

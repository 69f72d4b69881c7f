package recovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/internal/sitefacts"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/remedy"
)

func refuse(err error, advice string, args ...any) error {
	return route.Fail(http.StatusConflict, remedy.Wrap(err, advice, args...))
}

func unknownSite(name string) error {
	return route.Fail(http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no site %q", name), "list the sites: atoll fleet site list"))
}

const (
	maxHosts     = 64
	maxConflicts = 5
)

// checkRequest refuses a request that makes no sense in any state.
func checkRequest(name string, q hubapi.NewRecovery) error {
	switch {
	case q.Kind != hubapi.Restore && q.Kind != hubapi.Failover && q.Kind != hubapi.Failback:
		return fmt.Errorf("%q is not restore, failover or failback", wire.OneLine(string(q.Kind)))
	case q.Kind != hubapi.Failover && (q.To != "" || len(q.Hosts)+len(q.Skip) > 0), q.Kind == hubapi.Failover && q.NewNodes:
		return fmt.Errorf("a %s does not take these options", q.Kind)
	case q.Kind == hubapi.Failover && (q.To == name || !wire.ValidName(q.To)):
		return remedy.Wrap(errors.New("a failover needs another site as its host"), "add --to SITE")
	case len(q.Hosts) > maxHosts || len(q.Skip) > wire.MaxApps:
		return fmt.Errorf("a failover takes at most %d host names and %d apps to skip", maxHosts, wire.MaxApps)
	case len(q.EmptyClaims) > wire.MaxEmptyClaims:
		return fmt.Errorf("a %s takes at most %d empty claims", q.Kind, wire.MaxEmptyClaims)
	}
	for _, claim := range q.EmptyClaims {
		if !wire.ValidClaim(claim) {
			return remedy.Wrap(fmt.Errorf("%q is not a claim", wire.OneLine(claim)), "write --empty-claim NAMESPACE/NAME")
		}
	}
	seen := map[string]bool{}
	for _, host := range q.Hosts {
		if len(validation.IsDNS1123Subdomain(strings.TrimPrefix(host, "*."))) > 0 || seen[host] {
			return remedy.Wrap(fmt.Errorf("%q is not a host name, or is given twice", wire.OneLine(host)), "write --host NEW or --host OLD=NEW, in lower case")
		}
		seen[host] = true
	}
	if q.Token == "" {
		return nil
	}
	_, _, _, err := enrol.ParseToken(q.Token)
	return err
}

// check refuses a recovery that cannot work, or would lose data without the user's consent.
func (s *Service) check(ctx context.Context, r *record, q hubapi.NewRecovery, source site) error {
	records, err := s.store.active(ctx)
	if err != nil {
		return err
	}
	for _, other := range records {
		if other.Site != r.Site && !other.ended() && (other.To == r.Site || (other.From == r.Site && !other.arrived())) {
			return refuse(fmt.Errorf("%s runs the apps of %s", r.Site, other.Site),
				"move those first, with `atoll fleet site failback %[1]s` or `atoll fleet site failover %[1]s --to SITE`", other.Site)
		}
	}
	switch {
	case r.Kind == hubapi.Restore && r.From != r.Site:
		return refuse(fmt.Errorf("the apps of %s run on %s, which has the newer data", r.Site, r.From),
			"bring them to the blank nodes: atoll fleet site failback %s --new-nodes", r.Site)
	case r.Kind == hubapi.Failback && r.From == r.Site:
		return refuse(fmt.Errorf("the apps of %s run on no other site", r.Site), "see its state: atoll fleet site show %s", r.Site)
	case r.Kind == hubapi.Failover && r.From == r.To:
		return refuse(fmt.Errorf("the apps of %s already run on %s, with other options", r.Site, r.To),
			"fail back first, or give up what was written there: atoll fleet site failover %s --cancel", r.Site)
	case source.adopted:
		return notRunByAtoll(r.From)
	case source.capability < wire.CapabilityVolumes && r.From == r.Site:
		return refuse(fmt.Errorf("%s runs atoll 0.1, which has no backups and would not stop its apps", r.From),
			"upgrade atoll on %s; a site that is lost already can only be restored from its snapshot, with `atoll snapshot restore`", r.From)
	case r.From != r.Site && !source.connected && !r.Complete && !q.LastBackup && q.Before.IsZero():
		return refuse(fmt.Errorf("%s, which runs the apps of %s, is not connected", r.From, r.Site),
			"wait for it, or add --last-backup to give up what it has written since its last backup")
	case len(r.Ticket) > 0 && r.lacksReported(source.storage) && !q.Empty:
		if problem := source.storage.Problem; saysDamaged(problem) {
			cause, _, _ := strings.Cut(strings.TrimPrefix(problem, "backups: "), ";")
			return refuse(fmt.Errorf("%s has no complete backup: %s", r.From, cause), repairOrTry)
		}
		return notStored(r.From, "add --empty")
	case r.Phase == hubapi.WaitingForNodes:
		return nil
	}
	return s.checkTarget(ctx, r, records)
}

func notRunByAtoll(name string) error {
	return refuse(fmt.Errorf("%s is an adopted cluster, which has no replicated volumes and no backups at the hub", name),
		"use that cluster's own backup tools; restore and failover need sites that atoll runs")
}

func (s *Service) checkTarget(ctx context.Context, r *record, records []*record) error {
	row, err := s.cfg.Sites.Get(ctx, r.To)
	if errors.Is(err, sites.ErrNotFound) {
		return unknownSite(r.To)
	} else if err != nil {
		return err
	}
	target, err := s.site(ctx, r.To)
	switch {
	case err != nil:
		return err
	case !target.connected && r.To == r.Site:
		return refuse(fmt.Errorf("%s is not connected", r.To), "switch on its nodes, or add --new-nodes if they are lost")
	case !target.connected:
		return refuse(fmt.Errorf("%s is not connected", r.To), "choose another site: atoll fleet site list --phase Connected")
	case target.adopted:
		return notRunByAtoll(r.To)
	case r.To == r.Site:
		return nil
	case target.capability < wire.OldestCapability:
		return refuse(fmt.Errorf("%s: %s", r.To, api.OutdatedCause), "choose another site")
	}
	present, err := s.apps(ctx, &record{Recovery: hubapi.Recovery{Site: r.To, To: r.To}})
	if err != nil {
		return err
	}
	guests := 0
	for _, other := range records {
		switch {
		case other.Site == r.To && !other.ended() && (other.To != r.To || !other.arrived()):
			return refuse(fmt.Errorf("%s cannot take guests: %s", r.To, other.summary()), "choose another site")
		case other.Site != r.Site && !other.ended() && (other.To == r.To || other.From == r.To):
			apps, err := s.apps(ctx, other)
			if err != nil {
				return err
			}
			present, guests = append(present, apps...), guests+1
		}
	}
	if busy := sitefacts.Refusal(operation.Failover, row); busy != "" {
		return refuse(fmt.Errorf("%s %s", r.To, busy), "choose another site, or wait: `atoll fleet site show %s` says more", r.To)
	}
	if guests >= wire.MaxOrders-1 {
		return refuse(fmt.Errorf("%s has %d guests already", r.To, guests), "choose another site")
	}
	return s.checkConflicts(ctx, r, present)
}

func (s *Service) checkConflicts(ctx context.Context, r *record, present []guest.App) error {
	d, err := s.cfg.Sites.Desired(ctx, r.Site)
	if errors.Is(err, sites.ErrNotFound) {
		return refuse(fmt.Errorf("%s has no apps", r.Site), "see why: atoll fleet site show %s", r.Site)
	}
	if err != nil {
		return err
	}
	for _, name := range r.Skip {
		if !slices.ContainsFunc(d.Apps, func(a wire.App) bool { return a.Name == name }) {
			return refuse(fmt.Errorf("%s has no app %q to skip", r.Site, wire.OneLine(name)), "list its apps: atoll fleet site show %s", r.Site)
		}
	}
	apps, err := s.apps(ctx, r)
	if err != nil {
		return err
	}
	found := guest.Conflicts(apps, present)
	if len(found) == 0 {
		return nil
	}
	if more := len(found) - maxConflicts; more > 0 {
		found = append(found[:maxConflicts], fmt.Sprintf("and %d more", more))
	}
	return refuse(fmt.Errorf("the apps of %s cannot run on %s:\n  %s", r.Site, r.To, strings.Join(found, "\n  ")),
		"rename a host name with --host OLD=NEW, leave an app out with --skip APP, or choose another site")
}

// apps returns the apps of a record's site as its target applies them.
func (s *Service) apps(ctx context.Context, r *record) (apps []guest.App, err error) {
	d, err := s.cfg.Sites.Desired(ctx, r.Site)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, a := range d.Apps {
		if slices.Contains(r.Skip, a.Name) {
			continue
		}
		data, err := s.cfg.ReadBundle(a.Bundle)
		if err != nil {
			return nil, fmt.Errorf("read app %s of %s: %w", a.Name, r.Site, err)
		}
		b, err := wire.DecodeBundle(data)
		if err != nil {
			return nil, fmt.Errorf("read app %s of %s: %w", a.Name, r.Site, err)
		}
		objects := guest.Fill(b, a.Variables)
		if r.To != r.Site {
			objects = slices.DeleteFunc(objects, func(o wire.Manifest) bool { return !guest.Moves(o) })
			for _, o := range objects {
				(&guest.Map{Site: r.Site, Hosts: r.Hosts}).Object(o)
			}
		}
		apps = append(apps, guest.App{Site: r.Site, Name: a.Name, Objects: objects})
	}
	return apps, nil
}

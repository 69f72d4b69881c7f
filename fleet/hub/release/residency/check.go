package residency

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Breach is the error for an app that would run outside its require selector.
type Breach struct {
	App     string
	Owner   string // the site that is assigned the app
	Host    string // where the app would run: Owner, or the host of its failover
	Require labels.Selector
	Labels  labels.Set // of Host
}

// Error implements error.
func (b *Breach) Error() string {
	return fmt.Sprintf("app %s of %s requires %s, and would run on %s with %s", b.App, b.Owner, b.Require, b.Host, repo.ExcludingLabels(b.Require, b.Labels))
}

// check returns a *Breach for the first app of owner that host does not permit and that tolerated does not excuse.
func (r Rules) check(ctx context.Context, rows *sites.Store, owner, host string, hostLabels labels.Set, tolerated func(app string) bool) error {
	if len(r) == 0 {
		return nil
	}
	d, err := rows.Desired(ctx, owner)
	if errors.Is(err, sites.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the apps of %s: %w", owner, err)
	}
	for _, app := range d.Apps {
		if !r.Permits(app.Name, hostLabels) && !tolerated(app.Name) {
			return &Breach{App: app.Name, Owner: owner, Host: host, Require: r[app.Name], Labels: hostLabels}
		}
	}
	return nil
}

// CheckRecovery refuses to bring a site's apps and data to a host outside their selectors. Errors: *Breach.
func CheckRecovery(ctx context.Context, rows *sites.Store, owner, host string) error {
	rules, err := Read(ctx, rows)
	if err != nil || len(rules) == 0 {
		return err
	}
	site, err := rows.Get(ctx, host)
	if err != nil {
		return fmt.Errorf("read the labels of %s: %w", host, err)
	}
	return rules.check(ctx, rows, owner, host, site.Labels, func(string) bool { return false })
}

// CheckLabels refuses labels that move a site out of the selector of one of its apps or of its guests' apps. A site
// that is outside already may still be edited. Errors: *Breach.
func CheckLabels(ctx context.Context, rows *sites.Store, site *api.Site, next labels.Set) error {
	if maps.Equal(site.Labels, next) {
		return nil
	}
	rules, err := Read(ctx, rows)
	if err != nil {
		return err
	}
	for _, owner := range append([]string{site.Name}, guestsOf(site)...) {
		if err := rules.check(ctx, rows, owner, site.Name, next, func(app string) bool { return !rules.Permits(app, site.Labels) }); err != nil {
			return err
		}
	}
	return nil
}

// CheckGuests refuses a commit whose selectors or site labels put the host of a failover outside. The renderer cannot
// see that, because a guest's apps are assigned to the guest. Errors: *Breach.
func CheckGuests(ctx context.Context, rows *sites.Store, fleet *repo.Fleet) error {
	old, err := Read(ctx, rows)
	rules := old.With(fleet)
	if err != nil || len(rules) == 0 {
		return err
	}
	all, _ := rows.AllRemembered()
	for _, host := range all {
		for _, guest := range guestsOf(host) {
			next := host.Labels
			if declared := fleet.Site(host.Name); declared != nil {
				next = declared.Labels
			}
			if err := rules.check(ctx, rows, guest, host.Name, next, func(app string) bool { return !old.Permits(app, host.Labels) }); err != nil {
				return err
			}
		}
	}
	return nil
}

func guestsOf(site *api.Site) []string {
	if site.Status.Recovery == nil {
		return nil
	}
	return site.Status.Recovery.Guests
}

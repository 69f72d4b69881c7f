package ui

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Images names the container images behind bundles.
type Images interface {
	AtSite(ctx context.Context, site string) (running, assigned map[string][]string, err error)
	OfApp(ctx context.Context, app string) (bySite map[string][]string, err error)
}

// Site implements dashboard.Backend.
func (b *Backend) Site(ctx context.Context, name string) (*dashboard.SiteDetail, error) {
	return b.site(ctx, name, access.Everything())
}

// site returns the page of a site that a scope includes.
func (b *Backend) site(ctx context.Context, name string, scope access.Scope) (*dashboard.SiteDetail, error) {
	o, err := b.cfg.Sites.Get(ctx, name)
	simulated := err == nil && o.Status.Agent == simulatedAgent // a team's view has no version
	if err == nil {
		o, err = teamview.Site(ctx, b.cfg.Sites, scope, o)
	}
	if err != nil {
		return nil, dashboardError(err)
	}
	forTeam := scope.TeamView(o.Labels)
	if sites.RegionOf(o) != "" && !forTeam {
		return b.regionSite(ctx, o), nil
	}
	reported, err := b.cfg.Sites.Apps(ctx, name)
	if err != nil {
		return nil, err
	}
	desired, err := b.cfg.Sites.Desired(ctx, name)
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return nil, err
	}
	st := &o.Status
	d := &dashboard.SiteDetail{
		Name: name, Labels: o.Labels, TimeZone: o.Spec.TimeZone, Phase: string(st.Phase), Since: timeView(st.Since),
		LastSeen: timeView(st.LastSeen), EnrolledAt: timeView(st.EnrolledAt),
		Desired: st.Desired, Current: st.Current, Generation: st.Generation, DesiredGen: st.DesiredGeneration,
		Message: st.Message, Kubernetes: st.Kubernetes, Agent: st.Agent, Adopted: st.Adopted,
		Node: st.Node, Servers: st.Servers, Pin: o.Spec.Pin, Suspend: o.Spec.Suspend, Variables: variablesOf(o), Apps: siteApps(reported, desired),
		Uplink: st.Uplink, Reach: true, Hold: holdView(st.Hold), Windows: windowsView(desired),
		Storage: storageView(st.Storage), Recovery: recoveryView(st.Recovery), Stopped: st.Recovery.AppsStopped(), Verdict: verdictView(o, time.Now()),
		Devices: devicesView(st.Devices), Simulated: simulated,
	}
	if forTeam {
		d.Apps = slices.DeleteFunc(d.Apps, func(a dashboard.SiteApp) bool { return !scope.SeesApp(o.Labels, a.Name) })
		for _, team := range scope.TeamsAt(o.Labels) {
			d.Namespaces = append(d.Namespaces, team.Spec.Namespaces...)
		}
		if d.Reach = sites.RegionOf(o) == ""; !d.Reach {
			return d, nil
		}
	}
	for i := range st.Nodes {
		d.Nodes = append(d.Nodes, nodeView(&st.Nodes[i]))
	}
	running, assigned, err := b.cfg.Images.AtSite(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, a := range d.Apps {
		d.Images = append(d.Images, dashboard.AppImages{App: a.Name, Running: running[a.Name], Assigned: assigned[a.Name]})
	}
	return d, b.explain(ctx, d, o, reported, forTeam)
}

// explain adds the answers of `atoll fleet why` for the site and its unsettled apps.
func (b *Backend) explain(ctx context.Context, d *dashboard.SiteDetail, o *api.Site, reported []wire.AppStatus, forTeam bool) error {
	why, err := b.cfg.Explain(ctx, o, reported, forTeam)
	if errors.Is(err, sites.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if !forTeam { // the answer for the whole site names every team's apps
		d.Why = strings.ReplaceAll(why(""), "\n", "; ") // the page shows one paragraph
	}
	for i := range d.Apps {
		if a := &d.Apps[i]; a.State != string(wire.StateHealthy) || a.Desired != a.Actual {
			a.Why = why(a.Name)
			if a.Text != "" && !strings.Contains(a.Why, a.Text) {
				a.Why += "; the site says: " + a.Text
			}
		}
	}
	return nil
}

// siteApps joins a site's reports with its desired state.
func siteApps(reported []wire.AppStatus, desired *wire.Desired) []dashboard.SiteApp {
	bundles := map[string]wire.Digest{}
	if desired != nil {
		for _, a := range desired.Apps {
			bundles[a.Name] = a.Bundle
		}
	}
	out := make([]dashboard.SiteApp, 0, len(reported))
	for _, a := range reported {
		since := a.Since
		out = append(out, dashboard.SiteApp{
			Name: a.Name, State: string(a.State), Text: a.Text, Wanted: string(a.Wanted), Actual: string(a.Bundle), Desired: string(bundles[a.Name]), Objects: a.Objects, Since: &since,
			Stage: stageView(a), Running: string(a.Wait.Running),
		})
		delete(bundles, a.Name)
	}
	if desired != nil {
		for _, a := range desired.Apps { // assigned, but not reported yet
			if bundle, ok := bundles[a.Name]; ok {
				out = append(out, dashboard.SiteApp{Name: a.Name, State: string(wire.StatePending), Text: "the site has not reported this app yet", Desired: string(bundle)})
			}
		}
	}
	return out
}

// App implements dashboard.Backend.
func (b *Backend) App(ctx context.Context, name string) (*dashboard.AppDetail, []dashboard.AppAt, error) {
	o := b.board.app(name)
	if o == nil {
		return nil, nil, dashboard.ErrNotFound
	}
	everywhere, err := b.cfg.Sites.AppEverywhere(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	everywhere = append(everywhere, b.cfg.Regions.AppEverywhere(ctx, name)...)
	images, err := b.cfg.Images.OfApp(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	at := make([]dashboard.AppAt, 0, len(everywhere))
	for _, a := range everywhere {
		if site, ok := b.cfg.Sites.Remembered(a.Site); ok && site.Status.Phase == api.PhaseRevoked {
			continue // as in the app's counts
		}
		at = append(at, dashboard.AppAt{Site: a.Site, Bundle: string(a.Bundle), State: string(a.State), Text: a.Text})
	}
	return &dashboard.AppDetail{App: appView(o), Path: o.Spec.Path, Source: o.Spec.Source, ImagesAt: images}, at, nil
}

func nodeView(n *api.SiteNode) dashboard.Node {
	out := dashboard.Node{Name: n.Name, Ready: n.Ready, Role: n.Role, Since: timeView(n.Since), Pods: n.Pods, Version: n.Atoll}
	out.Encryption, out.Locked = n.Encryption, n.Locked
	if n.CPU > 0 {
		out.CPU, out.Memory = cores(n.CPU), gibibytes(n.Memory)
	}
	if n.UsedMemory > 0 {
		out.UsedCPU, out.UsedMemory = cores(n.UsedCPU), gibibytes(n.UsedMemory)
	}
	return out
}

func timeView(t *metav1.Time) *time.Time {
	if t == nil || t.IsZero() {
		return nil
	}
	u := t.UTC()
	return &u
}

func cores(thousandths int64) string { return fmt.Sprintf("%.3g", float64(thousandths)/1000) }

func gibibytes(bytes int64) string { return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30)) }

func variablesOf(o *api.Site) map[string]any {
	out := make(map[string]any, len(o.Spec.Variables))
	for name, v := range o.Spec.Variables {
		if out[name] = v.Any(); secrets.IsEncryptedVariable(out[name]) {
			out[name] = "(secret)"
		}
	}
	return out
}

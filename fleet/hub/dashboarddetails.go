package hub

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/dashboard"
	"github.com/atollhq/atoll/fleet/sites"
)

func jsonOf(v any) ([]byte, error) { return json.Marshal(v) }

func showTime(t *metav1.Time) *time.Time {
	if t == nil || t.IsZero() {
		return nil
	}
	u := t.UTC()
	return &u
}

// Site implements dashboard.Backend.
func (s *screens) Site(ctx context.Context, name string) (*dashboard.SiteDetail, error) {
	o, err := s.p.sites.Get(ctx, name)
	if err != nil {
		return nil, showError(err)
	}
	said, err := s.p.sites.Apps(ctx, name)
	if err != nil {
		return nil, err
	}
	told, err := s.p.sites.Desired(ctx, name)
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return nil, err
	}
	st := &o.Status
	d := &dashboard.SiteDetail{
		Name: name, Labels: o.Labels, TimeZone: o.Spec.TimeZone, Phase: string(st.Phase), Since: showTime(st.Since), LastSeen: showTime(st.LastSeen), EnrolledAt: showTime(st.EnrolledAt),
		Desired: st.Desired, Current: st.Current, Generation: st.Generation, DesiredGen: st.DesiredGeneration, Message: st.Message, Kubernetes: st.Kubernetes, Agent: st.Agent,
		Node: st.Node, Servers: st.Servers, Pin: o.Spec.Pin, Suspend: o.Spec.Suspend, Variables: variablesOf(o), Apps: siteApps(said, told),
		Uplink: st.Uplink, Reach: true,
	}
	for i := range st.Nodes {
		d.Nodes = append(d.Nodes, showNode(&st.Nodes[i]))
	}
	return d, s.explain(ctx, d, o, said)
}

// explain adds why the site and its apps are not at the newest release, in the words of atoll fleet why.
func (s *screens) explain(ctx context.Context, d *dashboard.SiteDetail, o *api.Site, said []wire.AppStatus) error {
	q, err := s.p.askOf(ctx, o, said)
	if errors.Is(err, sites.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	d.Why = s.p.rollouts.why(q, "").Why
	for i := range d.Apps {
		if a := &d.Apps[i]; a.State != string(wire.StateHealthy) || a.Desired != a.Actual {
			a.Why = s.p.rollouts.why(q, a.Name).Why
			if a.Text != "" && !strings.Contains(a.Why, a.Text) {
				a.Why += "; the site says: " + a.Text
			}
		}
	}
	return nil
}

func showNode(n *api.SiteNode) dashboard.Node {
	out := dashboard.Node{Name: n.Name, Ready: n.Ready, Role: n.Role, Since: showTime(n.Since), Pods: n.Pods, Version: n.Atoll}
	if n.CPU > 0 {
		out.CPU, out.Memory = cores(n.CPU), gibibytes(n.Memory)
	}
	if n.UsedMemory > 0 {
		out.UsedCPU, out.UsedMemory = cores(n.UsedCPU), gibibytes(n.UsedMemory)
	}
	return out
}

func cores(thousandths int64) string { return fmt.Sprintf("%.3g", float64(thousandths)/1000) }
func gibibytes(bytes int64) string   { return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30)) }

func variablesOf(o *api.Site) map[string]any {
	out := make(map[string]any, len(o.Spec.Variables))
	for name, v := range o.Spec.Variables {
		out[name] = v.Any()
	}
	return out
}

// siteApps joins what a site says of its apps with what it was told.
func siteApps(said []wire.AppStatus, told *wire.Desired) []dashboard.SiteApp {
	desired := map[string]wire.Digest{}
	if told != nil {
		for _, a := range told.Apps {
			desired[a.Name] = a.Bundle
		}
	}
	out := make([]dashboard.SiteApp, 0, len(said))
	for _, a := range said {
		since := a.Since
		out = append(out, dashboard.SiteApp{
			Name: a.Name, State: string(a.State), Text: a.Text, Wanted: string(a.Wanted), Actual: string(a.Bundle), Desired: string(desired[a.Name]), Objects: a.Objects, Since: &since,
		})
		delete(desired, a.Name)
	}
	if told != nil {
		for _, a := range told.Apps { // told, and no word yet
			if bundle, ok := desired[a.Name]; ok {
				out = append(out, dashboard.SiteApp{Name: a.Name, State: string(wire.StatePending), Text: "the site has not reported on it yet", Desired: string(bundle)})
			}
		}
	}
	return out
}

// App implements dashboard.Backend.
func (s *screens) App(ctx context.Context, name string) (*dashboard.AppDetail, []dashboard.AppAt, error) {
	o := s.board.app(name)
	if o == nil {
		return nil, nil, dashboard.ErrNotFound
	}
	everywhere, err := s.p.sites.AppEverywhere(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	at := make([]dashboard.AppAt, 0, len(everywhere))
	for _, a := range everywhere {
		at = append(at, dashboard.AppAt{Site: a.Site, Bundle: string(a.Bundle), State: string(a.State), Text: a.Text})
	}
	return &dashboard.AppDetail{App: showApp(o), Path: o.Spec.Path, Source: o.Spec.Source}, at, nil
}

package sim

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/regions/regionlink"
)

// RegionConfig is what RunRegion needs.
type RegionConfig struct {
	Parent, Token string
	Sites         int
	// PerSync is how many sites take a new release between two syncs.
	PerSync int
	Log     *slog.Logger
}

// RunRegion simulates a regional hub's end of the link to its parent until ctx ends. The link is the real one. The
// sites are only rows, of three nodes and ten apps each, and take every release that the parent orders and does not stop.
func RunRegion(ctx context.Context, cfg RegionConfig) error {
	token, err := regionlink.ParseToken(cfg.Token)
	if err != nil {
		return err
	}
	r := &region{name: token.Region, perSync: max(cfg.PerSync, 1), sites: make([]*api.Site, cfg.Sites)}
	for i := range r.sites {
		r.sites[i] = regionSite(token.Region, i)
	}
	link, err := regionlink.New(regionlink.Config{
		ParentURL: cfg.Parent, Token: token, HubID: "simulated-" + token.Region, Source: r, Handler: http.NotFoundHandler(), Log: cfg.Log,
	})
	if err != nil {
		return err
	}
	return link.Run(ctx)
}

func regionSite(region string, i int) *api.Site {
	now := &metav1.Time{Time: time.Now().UTC().Truncate(time.Second)}
	site := &api.Site{}
	site.Name, site.CreationTimestamp = fmt.Sprintf("%s-%05d", region, i), *now
	site.Labels = map[string]string{"district": fmt.Sprint(i % 50), "format": []string{"small", "large"}[i%2], "country": region}
	site.Spec.TimeZone = "Europe/Berlin"
	site.Status = api.SiteStatus{
		Phase: api.PhaseConnected, Since: now, EnrolledAt: now, KeyFingerprint: wire.DigestOf([]byte(site.Name)).Hex(),
		Apps: api.AppCounts{Total: 10, Ready: 10}, Kubernetes: "v1.36.1", Agent: "v1.0.0", Capability: wire.Capability,
		Node: site.Name + "-a", Servers: 3, Uplink: "connected", Trade: &api.SiteTrade{State: wire.CanTrade, Since: now},
	}
	for _, node := range []string{"-a", "-b", "-c"} {
		site.Status.Nodes = append(site.Status.Nodes, api.SiteNode{
			Name: site.Name + node, Ready: true, Role: "server", Since: now, CPU: 4000, Memory: 8 << 30, Kubelet: "v1.36.1", Atoll: "v1.0.0",
			Arch: "amd64", DiskPercent: 20 + i%40, Kernel: "6.12.43+deb13-amd64",
		})
	}
	return site
}

// region implements regionlink.Source, whose methods are called one at a time.
type region struct {
	name    string
	perSync int
	sites   []*api.Site
	version int64

	order   regionapi.Order
	release regionapi.Release
	apps    []string // that the release changes
	updated int      // how many sites have the release
}

func (r *region) Obey(order *regionapi.Order) {
	r.order = *order
	if order.Release.Name == "" || order.Release == r.release {
		return
	}
	if r.updated == len(r.sites) { // or the next rollout finishes these apps too
		r.apps = nil
	}
	for app, rollout := range order.Steering[order.Release.Commit].Rollouts {
		if release, _ := api.SplitRolloutName(rollout); release > r.release.Name && !slices.Contains(r.apps, app) {
			r.apps = append(r.apps, app)
		}
	}
	r.release, r.updated = order.Release, 0
}

// State also advances the rollout.
func (r *region) State(context.Context) (*regionapi.State, error) {
	state := &regionapi.State{Hub: regionapi.Hub{URL: "https://" + r.name + ".example", Version: "simulated", Role: "none"}, Release: r.release}
	if r.release.Name == "" {
		return state, nil
	}
	rollout := regionapi.Rollout{
		Name: r.release.Name, Release: r.release.Name, Apps: r.apps, CatchAll: len(r.apps) == 0, State: api.RolloutRunning,
	}
	covers := func(stop regionapi.Stop) bool { return stop.Covers(&rollout) }
	if slices.ContainsFunc(r.order.Steering[r.release.Commit].Stops, covers) {
		rollout.State, rollout.StoppedBy = api.RolloutHeld, regionapi.ByParent
	} else if r.advance(); r.updated == len(r.sites) {
		rollout.State = api.RolloutDone
	}
	rollout.Counts = api.SiteCounts{Sites: len(r.sites), Healthy: r.updated, Waiting: len(r.sites) - r.updated}
	rollout.Message = fmt.Sprintf("%d of %d sites", r.updated, len(r.sites))
	state.Rollouts = []regionapi.Rollout{rollout}
	return state, nil
}

func (r *region) advance() {
	for end := min(r.updated+r.perSync, len(r.sites)); r.updated < end; r.updated++ {
		site := new(*r.sites[r.updated])
		st := &site.Status
		st.Desired, st.Current, st.Generation, st.DesiredGeneration = r.release.Name, r.release.Name, st.Generation+1, st.Generation+1
		r.sites[r.updated] = site
		r.version++
	}
}

func (r *region) Findings(context.Context) []byte { return nil }

func (r *region) Sites() ([]*api.Site, int64) { return slices.Clone(r.sites), r.version }

package hub

import (
	"context"
	"fmt"
	"net/http"
	"os"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/hubkeys"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
)

// applyRekey writes the keys of a rekey's latest step. It must precede everything that reads them.
func (h *Hub) applyRekey() error { return hubkeys.Apply(h.cfg.DataDir) }

// fleetID tells this hub from the others of a fleet. Replicas and restored copies share it, and a rekey keeps it.
func (h *Hub) fleetID(p *parts) (string, error) {
	if p.rekey != nil {
		return p.rekey.HubID, nil
	}
	ca, err := os.ReadFile(h.paths.ServerCA.Cert)
	if err != nil {
		return "", fmt.Errorf("read the hub's CA: %w", err)
	}
	return enrol.Pin(ca), nil
}

func (h *Hub) rekeyRoutes() []route.Route {
	p := h.parts
	service := &hubkeys.Service{
		DataDir: h.cfg.DataDir, HubID: h.id, Running: p.rekey, APIArgs: h.cfg.APIArgs, URLRoots: h.cfg.URLRoots, Audit: p.audit.Record,
		Fleet: hubkeys.Fleet{
			Sites: h.sites, Regions: p.parent.WithOldTokens, Newest: p.newestRelease, Bundle: p.blobs.Read, Variables: p.releases.UnreadableVariables,
		},
	}
	if h.several() {
		service.Shared, service.Replicas = h.sharedKeys(), p.elector.RekeySteps
	}
	return service.Routes(p.mayRekey)
}

func (p *parts) newestRelease(ctx context.Context) (*api.Release, error) {
	name := p.releases.Newest()
	if name == "" {
		return nil, nil
	}
	return p.objects.Release(ctx, name)
}

// mayRekey lets through only users who administer all sites.
func (p *parts) mayRekey(_ *http.Request, who user.Info) error {
	if scope := p.gate.Scope(who); scope.Bounded() && !scope.Everywhere(access.Administer) {
		return route.Fail(http.StatusForbidden, remedy.Wrap(fmt.Errorf("%w: %s does not administer all sites", auth.ErrForbidden, who.GetName()),
			"let an administrator of the hub replace its keys"))
	}
	return nil
}

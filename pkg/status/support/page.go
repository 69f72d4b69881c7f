package support

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/devices"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/diagnose/collect"
	"github.com/atollhq/atoll/pkg/status/statuspage"
	"github.com/atollhq/atoll/pkg/trade"
)

// Page is what the status page needs beyond Config.
type Page struct {
	Site string
	// Trade returns the facts of the site's verdict.
	Trade func(context.Context) trade.Facts
	// Devices returns the site's devices.
	Devices func(context.Context) ([]devices.Twin, error)
}

// Facts gathers what the status page shows.
func (s *Service) Facts(ctx context.Context, page Page) statuspage.Facts {
	var facts trade.Facts
	var assessing sync.WaitGroup
	assessing.Go(func() { facts = page.Trade(ctx) })
	var twins []devices.Twin
	assessing.Go(func() { twins, _ = page.Devices(ctx) }) // fails only while the server starts, which the verdict says
	routes := s.cfg.Peers.Routes(ctx)
	source := statuspage.Source{
		Site: page.Site, Node: s.cfg.Node().NodeName,
		Probe: func(ctx context.Context, node *corev1.Node) statuspage.Reach {
			return statuspage.Reach(collect.ReachKubelet(ctx, node))
		},
		Health: func(ctx context.Context, name string) (health statuspage.Health, err error) {
			if name == s.cfg.Node().NodeName {
				return s.pageHealth(ctx), nil
			}
			err = routes.Client(name).Call(ctx, http.MethodPost, peerHealthPath, nil, &health)
			return health, err
		},
	}
	if api, err := readAPI(ctx, s.cfg.Paths.AdminKubeconfig); err == nil { // otherwise the site has not formed yet
		defer api.Close()
		source.API = api.Get
	}
	shown := statuspage.Gather(ctx, source)
	assessing.Wait()
	shown.Trade, shown.NoQuorum, shown.Lacking = trade.Decide(facts), facts.NoQuorum, max(0, facts.ExpectedServers-len(facts.Servers))
	shown.Devices = pageDevices(twins)
	for _, app := range facts.Apps {
		shown.Apps = append(shown.Apps, statuspage.App{Name: app.Name, Running: app.Running})
	}
	return shown
}

// pageHealth returns this node's entry on the status page.
func (s *Service) pageHealth(ctx context.Context) statuspage.Health {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	hubOnline := s.cfg.HubOnline()
	disk, report := collect.Disk(s.cfg.Node().DataDir), s.cfg.Report(ctx)
	leads := slices.ContainsFunc(report.Servers, func(m status.Server) bool { return m.Here && m.Leader })
	return statuspage.Health{
		Healthy: report.Healthy, DiskFailed: disk.Failed, DiskFull: disk.Full(), HubDown: leads && hubOnline != nil && !hubOnline(),
	}
}

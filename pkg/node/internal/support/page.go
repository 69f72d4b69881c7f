package support

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/diagnose/collect"
	"github.com/atollhq/atoll/internal/statuspage"
	"github.com/atollhq/atoll/pkg/status"
)

// Page is what the status page needs beyond Config.
type Page struct {
	Site              string
	ExternalDatastore bool
	// CorrectPods returns the current function for statuspage.Source.CorrectPods.
	CorrectPods func() func([]corev1.Pod)
}

// Facts gathers what the status page shows.
func (s *Service) Facts(ctx context.Context, page Page) statuspage.Facts {
	servers := s.cfg.Servers(ctx)
	source := statuspage.Source{
		Site: page.Site, Node: s.cfg.Node().NodeName, CorrectPods: page.CorrectPods(),
		NoQuorum: !page.ExternalDatastore && !slices.ContainsFunc(servers, func(m status.Server) bool { return m.Leader }),
		Probe: func(ctx context.Context, node *corev1.Node) statuspage.Reach {
			return statuspage.Reach(collect.ReachKubelet(ctx, node))
		},
		Health: func(ctx context.Context, name string) (statuspage.Health, error) {
			if name == s.cfg.Node().NodeName {
				return s.pageHealth(ctx), nil
			}
			return s.askHealth(ctx, servers, name)
		},
	}
	if api, err := readAPI(ctx, s.cfg.Paths.AdminKubeconfig); err == nil { // otherwise the site has not formed yet
		defer api.Close()
		source.API = api.Get
	}
	return statuspage.Gather(ctx, source)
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

func (s *Service) askHealth(ctx context.Context, servers []status.Server, name string) (health statuspage.Health, err error) {
	client, address, err := s.Route(servers, name, peerHealthPath)
	if err != nil {
		return health, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, nil)
	if err != nil {
		return health, err
	}
	response, err := client.Do(request)
	if err != nil {
		return health, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return health, fmt.Errorf("node %s answers %s", name, response.Status)
	}
	err = json.NewDecoder(io.LimitReader(response.Body, 4<<10)).Decode(&health)
	return health, err
}

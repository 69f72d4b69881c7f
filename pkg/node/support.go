package node

import (
	"context"
	"net/http"
	"time"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/statuspage"
	"github.com/atollhq/atoll/pkg/status/support"
)

// Where the status socket serves support archives: of this node, and of all nodes of its site.
const (
	DiagnosisPath     = "/v1/diagnosis"
	SiteDiagnosisPath = "/v1/diagnosis/site"
)

func (n *Node) newSupport() *support.Service {
	return support.New(support.Config{
		Node: func() config.Config { return n.cfg }, Paths: n.paths, Environ: n.environ,
		Settings: n.settings.Current, Egress: n.egress, Peers: n.peers,
		Report: func(ctx context.Context) status.Report { return n.report(ctx, time.Time{}) },
		HubOnline: func() func() bool {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.hubOnline
		},
	})
}

// addStaffPage adds the page for staff. The page needs nothing, so that a server that gets no further still shows it.
func (n *Node) addStaffPage(site *siteServer, mux *formation.Mux) {
	if n.cfg.Disabled(config.StatusPage) {
		return
	}
	listener := mux.Plain()
	page := support.Page{Site: site.token.Site(), Trade: n.verdict.Facts, Devices: n.devices.List}
	facts := func(ctx context.Context) statuspage.Facts { return n.support.Facts(ctx, page) }
	n.group.Add(run.Func("status-page", func(ctx context.Context, ready func()) error {
		ready()
		return statuspage.Serve(ctx, listener, n.subnet(), facts)
	}))
}

func (n *Node) serveDiagnosisCommands(mux *http.ServeMux) {
	mux.Handle("POST "+DiagnosisPath, n.support.NodeArchive())
	mux.Handle("POST "+SiteDiagnosisPath, n.support.SiteArchive())
}

// knownServers returns the datastore's members, or nothing while the datastore does not run or is external.
func (n *Node) knownServers(ctx context.Context) []status.Server {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	n.mu.Lock()
	servers := n.servers
	n.mu.Unlock()
	if servers == nil {
		return nil
	}
	return servers(ctx)
}

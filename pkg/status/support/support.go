// Package support gathers support archives and the facts of the status page, from this node and from its peers.
package support

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"

	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/egress"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/status"
)

// What a server may request from another node.
const (
	peerDiagnosisPath = "/v1-atoll/diagnosis"
	peerHealthPath    = "/v1-atoll/health"
)

// Config is what a Service needs. A Service answers while the node starts, so each request calls the functions again.
type Config struct {
	// Node returns the node's configuration. The name and an agent's cluster settings are set during the start.
	Node     func() config.Config
	Paths    layout.Paths
	Environ  []string // of the node's process
	Settings func() settings.Document
	Egress   func() egress.Policy
	// Report returns the status of this node alone.
	Report func(context.Context) status.Report
	Peers  *peers.Network
	// HubOnline returns the check of the connection to the hub, or nil without a hub.
	HubOnline func() func() bool
}

// Service answers support requests.
type Service struct {
	cfg        Config
	diagnosing sync.Mutex
}

// New returns a service that other nodes cannot call before Register.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// Register lets servers ask this node.
func (s *Service) Register() {
	s.cfg.Peers.Handle("POST "+peerDiagnosisPath, peers.Servers, s.NodeArchive())
	s.cfg.Peers.Handle("POST "+peerHealthPath, peers.Servers, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(s.pageHealth(r.Context())) // the caller falls back on a probe
	}))
}

// NodeArchive serves the support archive of this node.
func (s *Service) NodeArchive() http.Handler { return serveArchive(s.diagnoseRunning) }

// SiteArchive serves the merged archives of all nodes that answer.
func (s *Service) SiteArchive() http.Handler { return serveArchive(s.diagnoseSite) }

func serveArchive(build func(context.Context, diagnose.Request) (diagnose.Archive, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		archive, err := build(r.Context(), diagnose.ParseRequest(r.URL.Query()))
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}
		w.Header().Set("Content-Type", "application/gzip")
		_ = archive.Write(w) // the reader notices a cut by gzip's checksum
	})
}

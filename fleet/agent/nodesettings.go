package agent

import (
	"context"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/agent/nodesettings"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	keyNodeSettings                     = "node-settings/" // and the name of a server
	nodeSettingsFormat versioned.Format = 1
)

// serverFlags is what one server stores for the leader to report.
type serverFlags struct {
	Flags map[string]string `json:"flags,omitempty"`
}

// publishFlags stores this server's flags, which cannot change while the process runs.
func (a *Agent) publishFlags(ctx context.Context) {
	for a.cfg.NodeFlags != nil {
		data, err := nodeSettingsFormat.Marshal(serverFlags{a.cfg.NodeFlags})
		if err == nil {
			attempt, cancel := context.WithTimeout(ctx, pace.RequestTimeout)
			_, err = a.cfg.KV.Put(attempt, keyNodeSettings+a.cfg.Node, data, -1)
			cancel()
		}
		if err == nil || !retry.Sleep(ctx, a.cfg.Pace.Retry) {
			return
		}
		a.log.Debug("this server's settings are not published yet", "err", err)
	}
}

// nodeSettings follows the flags of all servers while this one leads.
type nodeSettings struct {
	cfg     Config
	boxes   *report.Nodes
	changed func()
	merged  atomic.Pointer[wire.NodeSettings]
}

func (s *nodeSettings) run(ctx context.Context) {
	var before *wire.NodeSettings
	for pause := s.cfg.Pace.Health; s.cfg.NodeFlags != nil && retry.Sleep(ctx, pause); pause = s.cfg.Pace.Mirror {
		if err := s.poll(ctx); err != nil {
			s.cfg.Log.Debug("the servers' settings are not known", "err", err)
		}
		if now := s.current(); !reflect.DeepEqual(now, before) {
			before = now
			s.changed()
		}
	}
}

// poll passes over a server that has published nothing, such as one with an older binary.
func (s *nodeSettings) poll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pace.RequestTimeout)
	defer cancel()
	var servers []map[string]string
	for _, node := range s.boxes.Unsent(true, time.Now()) {
		if node.Role != "server" {
			continue
		}
		server, err := readFlags(ctx, s.cfg.KV, node.Name)
		if err != nil {
			return err
		}
		if server != nil {
			servers = append(servers, server.Flags)
		}
	}
	if len(servers) > 0 {
		s.merged.Store(new(nodesettings.Merge(servers)))
	}
	return nil
}

// readFlags returns nil for a record that is missing, damaged or newer.
func readFlags(ctx context.Context, kv KV, node string) (*serverFlags, error) {
	data, _, err := kv.Get(ctx, keyNodeSettings+node)
	var server serverFlags
	if err != nil || data == nil || nodeSettingsFormat.Check("a server's settings", data) != nil || wire.Unmarshal(data, &server) != nil {
		return nil, err
	}
	return &server, nil
}

// current returns nil until the settings are known. The address is read now, so that the report which ends a restore
// has the one that the restored SiteSettings have set.
func (s *nodeSettings) current() *wire.NodeSettings {
	merged := s.merged.Load()
	if merged == nil {
		return nil
	}
	now := *merged
	if s.cfg.VirtualIP != nil && s.cfg.VirtualIP().IsValid() {
		now.VirtualIP = s.cfg.VirtualIP().String()
	}
	return &now
}

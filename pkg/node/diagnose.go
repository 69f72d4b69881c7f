package node

import (
	"context"
	"log/slog"
	"slices"

	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/version"
)

// DiagnoseFromOutside diagnoses a node whose process is stopped or stuck, from its files and the other servers. report
// and statusErr are the outcome of status.Ask.
func DiagnoseFromOutside(ctx context.Context, cfg config.Config, report status.Report, statusErr error, r diagnose.Request) diagnose.Archive {
	n := New(cfg, version.BuiltAt(), slog.New(slog.DiscardHandler))
	n.environ = slices.Concat(config.ServiceEnviron(config.ServiceFile), n.environ)
	n.settings.Load()
	if name, err := registration.ChooseName(cfg, n.paths, n.log); err == nil {
		n.cfg.NodeName = name.Node
	}
	n.cfg.Role = config.ServiceRole(config.ServiceFile)
	if exists(n.paths.AgentKubeconfig) && !exists(n.paths.AdminKubeconfig) { // an agent that was started by hand
		n.cfg.Role = config.Agent
	}
	// n.support has the environment of this command, not that of the service.
	return n.newSupport().Diagnose(ctx, r, func(context.Context) (status.Report, error) { return report, statusErr }, n.cfg.LogFile)
}

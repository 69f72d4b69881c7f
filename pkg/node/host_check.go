package node

import (
	"context"
	"log/slog"
	"time"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/host/hostcheck"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/health"
)

// CheckMachine makes all checks for a machine on which nothing of atoll need be installed yet. It leaves nothing behind.
func CheckMachine(ctx context.Context, cfg config.Config, built time.Time, log *slog.Logger) []hostcheck.Result {
	return health.CheckMachine(ctx, cfg, built, log)
}

// HostCheck says what is checked of a machine that is to run a node with these settings.
func HostCheck(cfg config.Config, built time.Time) hostcheck.Config {
	return health.HostCheck(cfg, built)
}

// DiskProblems reports a data directory that is nearly full or cannot be written.
func DiskProblems(dir string) []status.Problem { return health.DiskProblems(dir) }

// checkHost refuses to start where a node could not work, and remembers the rest for the status page.
func (n *Node) checkHost(ctx context.Context) error {
	notes, err := health.CheckAtStart(ctx, HostCheck(n.cfg, n.clock.Built), n.bundle.Paths().Bin+"/nft", n.log)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.host = notes
	return err
}

package node

import (
	"context"
	"net/http"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/node/runconfig"
	"github.com/atollhq/atoll/pkg/security/rekey"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
	"github.com/atollhq/atoll/pkg/volume/admin"
)

// Settings are those of the node that runs. A command would guess them wrongly when only the service was told.
type Settings = runconfig.Settings

// onSocket answers what root on this machine may ask besides the status.
func (n *Node) onSocket() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", n.upgrades)
	n.serveDiagnosisCommands(mux)
	n.sessions.retirement.Routes(mux)
	mux.Handle("POST "+maintenance.UpgradePath, peers.JSON(n.decideUpgrade))
	mux.Handle("POST "+kubeminor.ConfirmPath, peers.JSON(n.confirmMinor))
	mux.Handle("POST "+command.Path, command.Handler(n.backupCommand))
	mux.Handle("POST "+survivor.Path, &n.sessions.recovery)
	mux.HandleFunc(admin.Path, n.serveVolumeCommands)
	mux.Handle("GET "+runconfig.Path, runconfig.Handler(n.cfg))
	n.devices.Route(mux)
	rekey.Serve(mux, &n.rekey)
	return mux
}

// AskSettings returns those of the node behind the status socket. Errors: status.ErrNotRunning.
func AskSettings(ctx context.Context, socket string) (s Settings, err error) {
	return runconfig.Ask(ctx, socket)
}

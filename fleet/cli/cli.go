// Package cli implements `atoll fleet`, the commands that operate a fleet through its hub.
//
// The full binary mounts Command; the client for laptops runs Main. The package therefore imports neither the hub, nor
// the node, nor anything that builds on Linux only. tests/repo checks that.
package cli

import (
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/term"
)

// Streams are the standard input, output and error of a command.
type Streams = term.Streams

// Command returns `atoll fleet`. The caller supplies `atoll fleet backup`, which needs the hub's own code.
func Command(s Streams, backup *cli.Command) *cli.Command {
	fleet := &cli.Command{
		Name:  "fleet",
		Usage: "manage sites, releases and rollouts through the hub",
		Description: "Commands use the hub that --kubeconfig or ATOLL_FLEET_KUBECONFIG names, otherwise the one saved by\n" +
			"`atoll fleet login`, otherwise a hub on this machine.\n\n" +
			"Examples:\n\n   echo atolluser1... | atoll fleet login\n" +
			"   atoll fleet site add store-0421 --label region=south --timezone America/Chicago\n   atoll fleet status",
		Subcommands: slices.Concat(
			[]*cli.Command{fleetLogin(s), fleetLogout(s), fleetWhoami(s), fleetStatus(s), fleetSite(s), fleetApp(s), fleetRelease(s), fleetRollout(s), fleetWindow(s), fleetWhy(s)},
			[]*cli.Command{fleetAlerts(s), fleetAvailability(s), fleetReceiver(s), fleetService(s), fleetHost(s), fleetVolume(s), fleetRun(s)},
			[]*cli.Command{fleetKubectl(s), fleetSSH(s), fleetTunnel(s), fleetRecording(s)},
			[]*cli.Command{fleetAdopt(s), fleetLeave(s), fleetHub(s)},
			[]*cli.Command{fleetInit(s), fleetClone(s), fleetEnroll(s), fleetMedia(s)},
			repositoryCommands(s),
			[]*cli.Command{fleetSource(s), fleetSecret(s), fleetRegistry(s), fleetToken(s), fleetUser(s), fleetKubeconfig(s), fleetCredential(s), fleetGitCredential(s), backup},
		),
	}
	completeSites(fleet)
	explainNotFound(fleet)
	return fleet
}

package cli

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/pathmtu"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/onboard"
	"github.com/atollhq/atoll/pkg/node"
)

func spareCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "spare",
		Usage: "show a code, and install this blank machine as a server when the code is approved at the hub",
		Description: "Machines that were installed from `atoll fleet media` run this at boot. It is safe to interrupt; the code stays the same.\n\n" +
			"Example:\n\n   sudo atoll spare --hub https://hub.example --hub-ca-file hub-ca.crt",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "hub", Usage: "URL of the hub"},
			&cli.StringFlag{Name: "hub-ca-file", Usage: "CA certificate of the hub, trusted in addition to the system's CAs"},
			&cli.StringFlag{Name: "state-dir", Usage: "directory for the machine's key", Value: "/var/lib/atoll-spare"},
		},
		Action: func(c *cli.Context) error {
			hub := strings.TrimSuffix(c.String("hub"), "/")
			if !strings.HasPrefix(hub, "https://") || c.NArg() > 0 {
				return argument.Wrong(remedy.Wrap(errors.New("a spare needs the hub's HTTPS address, and no argument"), "use --hub https://hub.example"))
			}
			roots, err := readRoots("hub-ca-file", c.String("hub-ca-file"))
			if err != nil {
				return err
			}
			trust, err := proof.Trust(hub, roots, nil) // a load balancer's certificate may come from any public CA
			if err != nil {
				return argument.Wrong(err)
			}
			machine := onboard.Machine{
				Hub: hub, Dir: c.String("state-dir"), DataDir: config.DefaultDataDir, CodeOf: enrol.CodeOf, Poll: 10 * time.Second, Screen: s.Out,
				HTTP: &http.Client{
					Transport:     &http.Transport{DialContext: pathmtu.Least.Dial, TLSClientConfig: trust, Proxy: http.ProxyFromEnvironment},
					CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
				},
			}
			return machine.Run(c.Context)
		},
	}
}

// sessionsAndSpares serves what the hub's users ask of the site's machines.
func sessionsAndSpares(cfg config.Config, host node.Host) http.Handler {
	return onboard.Site{
		Reach: cfg.HubReach, Flags: reportedFlags(cfg), Audit: host.Log.With("component", "spare").Info, Next: host.Sessions,
		Token: func(validFor time.Duration) (string, error) { return node.SiteToken(host.DataDir, validFor) },
	}
}

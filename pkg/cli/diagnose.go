package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/status"
)

func diagnoseCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "diagnose",
		Usage: "check this node, and save its status, logs, events and settings without secrets",
		Description: "Names the cause when disk, clock, uplink, DNS or pod network is broken; the exit code is then 3.\n" +
			"Works also while atoll or the API server is down.\n\n" +
			"Examples:\n\n   sudo atoll diagnose\n   sudo atoll diagnose --to /run/diagnose.tar.gz --no-pod-logs",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "`FILE` for the archive, or - for standard output", DefaultText: "atoll-diagnose-NODE-TIME.tar.gz"},
			&cli.BoolFlag{Name: "no-pod-logs", Usage: "leave out the logs of pods, which may hold customers' data"},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("unexpected argument %q", c.Args().First()), "name the archive with --to"))
			}
			if os.Geteuid() != 0 {
				return remedy.Wrap(errors.New("only root may diagnose a node"), "use `sudo atoll diagnose`")
			}
			fmt.Fprintln(s.Err, "Checking this node. This changes nothing and is safe to interrupt.")
			archive := diagnoseNode(c, diagnose.Request{NoPodLogs: c.Bool("no-pod-logs")})
			if err := c.Context.Err(); err != nil {
				return err
			}
			file := cmp.Or(c.String("to"), diagnose.FileName(archive.Report.Nodes[0].Name, time.Now()))
			if err := archive.Deliver(file, s.Data(), s.Err); err != nil {
				return err
			}
			if archive.Report.Count(diagnose.Broken) > 0 {
				return errProblems
			}
			return nil
		},
	}
}

// diagnoseNode prefers the running node, which knows its real flags and environment, and otherwise works from outside.
func diagnoseNode(c *cli.Context, r diagnose.Request) diagnose.Archive {
	report, statusErr := status.Ask(c.Context, node.StatusSocket)
	if statusErr == nil {
		ctx, cancel := context.WithTimeout(c.Context, diagnose.NodeTimeout)
		defer cancel()
		client := status.Client(node.StatusSocket)
		defer client.CloseIdleConnections()
		if archive, err := diagnose.Fetch(ctx, client, "http://atoll"+node.DiagnosisPath, r, diagnose.NodeBytes); err == nil {
			return archive
		}
	}
	// Load always returns settings. Invalid ones may be why atoll does not run, so they become part of the finding.
	loaded, err := config.Load(config.NewInput(c, "", os.Environ(), os.Hostname).AllOfService(config.ServiceFile))
	if err != nil && statusErr != nil {
		statusErr = remedy.Instead(fmt.Errorf("%w, and its settings are invalid: %w", statusErr, err), "run `sudo atoll check-config`")
	}
	return node.DiagnoseFromOutside(c.Context, loaded.Config, report, statusErr, r)
}

// siteDiagnosis passes a request from the hub on to this node, as the command does.
func siteDiagnosis() http.Handler {
	return &httputil.ReverseProxy{
		Transport: status.Client(node.StatusSocket).Transport,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL = &url.URL{Scheme: "http", Host: "atoll", Path: node.SiteDiagnosisPath, RawQuery: p.In.URL.RawQuery}
			p.Out.Close = true
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, "the site's leader does not answer: "+err.Error(), http.StatusBadGateway)
		},
	}
}

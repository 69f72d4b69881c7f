package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/adopt"
	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// pullPatience lets the kubelet retry once, and replaces a failure that an earlier run has left.
const pullPatience = 30 * time.Second

const adoptedLimits = `atoll does not run this cluster's nodes, so the site has no upgrades or SiteSettings from the hub, no staging of images,
no replicated volumes, backups or failover, no built-in ingress, no services between sites, no telemetry, and no shells, tunnels,
diagnosis or local hold. Apps that only configure atoll are left out; apps that need one of these are held back and stop no rollout.
`

// await waits until the agent runs and the site is connected.
func (a *adoption) await(ctx context.Context, image hubapi.AgentImage) error {
	fmt.Fprintln(a.s.Err, "Waiting for the agent to connect; Ctrl-C ends only the wait.")
	began, shown := time.Now(), ""
	for {
		problem := a.cluster.Progress(ctx)
		if problem == nil {
			problem = a.connected(ctx)
		} else if a.facts.ThroughHub && apierrors.ReasonForError(problem) != metav1.StatusReasonUnknown {
			problem = errors.New("the new agent is taking over the connection to the hub")
		}
		waited := time.Since(began)
		switch {
		case problem == nil:
			fmt.Fprintf(a.s.Out, "%s is connected. Follow its apps with `atoll fleet site show %[1]s`.\n", a.site.Name)
			if !a.site.Status.Adopted {
				fmt.Fprint(a.s.Err, "\n", adoptedLimits)
			}
			return nil
		case errors.Is(problem, adopt.ErrImagePull) && waited > min(pullPatience, a.c.Duration("timeout")):
			return remedy.Wrap(problem, "%s. The agent stays installed and starts once the node has the image", pullRemedy(problem, image))
		case waited > a.c.Duration("timeout"):
			return remedy.Wrap(fmt.Errorf("site %s has not connected: %w", a.site.Name, problem),
				"read `kubectl -n %s logs deployment/%s`; the agent keeps trying, and pods must be able to reach %s", agentpod.Namespace, agentpod.Name, image.Hub)
		case problem.Error() != shown && !errors.Is(problem, adopt.ErrImagePull):
			shown = problem.Error()
			fmt.Fprintf(a.s.Err, "%4.0f s  %s\n", waited.Seconds(), shown)
		}
		if !retry.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

func (a *adoption) connected(ctx context.Context) error {
	site, err := a.hub.Site(ctx, a.site.Name)
	if err == nil && (site.Status.Phase != api.PhaseConnected || !site.Status.Adopted) {
		return errors.New("the agent runs, and has not reached the hub yet")
	}
	return err
}

func pullRemedy(problem error, image hubapi.AgentImage) string {
	other := "import " + image.Hub + hubapi.PathAgentArchive + " on each node, or copy that archive to a registry and name it with --image"
	if strings.Contains(problem.Error(), "x509") {
		return "make the nodes' container runtime trust the hub's CA (docs/fleet/adopt.md), or " + other
	}
	return other
}

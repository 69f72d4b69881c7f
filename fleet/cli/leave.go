package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/adopt"
	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetLeave(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "leave",
		Usage:     "remove the fleet agent from an adopted cluster, and leave its apps running",
		ArgsUsage: "SITE",
		Description: "Deletes the agent, its state and the access of the hub's users, and revokes the site's key. No pod of an app restarts.\n" +
			"The command can be repeated. It needs a kubeconfig that does not go through the hub.\n\n" +
			"Example:\n\n   atoll fleet leave --cluster-kubeconfig k3s.yaml --yes store-0421",
		Flags: clusterFlags(&cli.BoolFlag{Name: "yes", Usage: "confirm the operation"}),
		Action: func(c *cli.Context) error {
			name, err := oneArgument(c, "site")
			if err != nil {
				return err
			}
			cluster, err := connectCluster(c)
			if err != nil {
				return err
			}
			facts, err := cluster.Inspect(c.Context)
			if err == nil {
				err = checkLeave(facts, name)
			}
			if err != nil {
				return err
			}
			if !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(
					fmt.Errorf("this removes the agent from %s: its apps keep running, without releases, rollbacks or drift correction", facts.Host),
					"add --yes to confirm"))
			}
			removed, err := cluster.Remove(c.Context)
			if err != nil {
				return err
			}
			fmt.Fprintf(s.Err, "%s has no agent now. Objects of apps that stay, without the fleet's label: %d.\n", facts.Host, removed.Objects)
			if len(removed.Skipped) > 0 {
				fmt.Fprintf(s.Err, "These APIs did not answer, so their objects may keep the fleet's label: %s\n", strings.Join(removed.Skipped, ", "))
			}
			revoke := "atoll fleet site revoke --keep-token --yes " + name
			if facts.Installed == nil { // nothing shows that the site of that name is this cluster
				fmt.Fprintf(s.Err, "The cluster named no site, so the hub is unchanged. If %s was this cluster, run `%s`.\n", name, revoke)
				return nil
			}
			if err := revokeLeftSite(c, s, facts.Installed); err != nil {
				return remedy.Instead(fmt.Errorf("the site's key is not revoked: %w", err), "run `%s` at %s", revoke, facts.Installed.Hub)
			}
			return nil
		},
	}
}

func checkLeave(facts adopt.Facts, name string) error {
	switch {
	case facts.ThroughHub:
		return remedy.Wrap(errors.New("that kubeconfig goes through the hub, and would stop working halfway"), "use the cluster's own kubeconfig")
	case facts.EnrolledAtoll:
		return remedy.Wrap(errors.New("this cluster is not adopted: atoll runs it, with a built-in agent"), "remove --hub from its servers instead")
	case facts.Installed != nil && facts.Installed.Site != name:
		return remedy.Wrap(fmt.Errorf("this cluster is site %s, not %s", facts.Installed.Site, name), "check the name and --cluster-kubeconfig")
	}
	return nil
}

func revokeLeftSite(c *cli.Context, s Streams, left *agentpod.Settings) error {
	hub, err := connectHub(c)
	if err != nil {
		return err
	}
	image, err := hub.AgentImage(c.Context)
	if err != nil {
		return err
	}
	if image.Hub != left.Hub {
		return fmt.Errorf("you are logged in to another hub, %s", image.Hub)
	}
	site, err := hub.Site(c.Context, left.Site)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	// A site of that name which atoll runs is this cluster's successor.
	if st := site.Status; st.Adopted && st.Phase != api.PhaseRevoked {
		if _, err := hub.Revoke(c.Context, left.Site, hubapi.Revocation{Reason: "atoll fleet leave", KeepToken: true}); err != nil {
			return err
		}
	}
	fmt.Fprintf(s.Err, "The hub keeps %s, with its labels and variables, until `atoll fleet site delete --yes %[1]s`.\n", left.Site)
	return nil
}

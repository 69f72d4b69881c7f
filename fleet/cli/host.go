package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetHost(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "host",
		Usage: "list kernels, and update and reboot the nodes' operating system",
		Subcommands: []*cli.Command{
			hostList(s), hostUpdate(s), hostUpdates(s),
			onHostUpdate("show", "show the waves of a host update, and the sites that are not updated", hostWaitFlags(),
				func(c *cli.Context, h *hubclient.Client, u *api.HostUpdate) error { return showHostUpdate(c, s, h, u) }),
			hostSteer(s, "hold", "let no site begin another command or reboot", hubapi.Steering{Hold: new(true)}),
			hostSteer(s, "resume", "continue a held or halted host update; failed sites are not tried again", hubapi.Steering{Hold: new(false)}),
			hostSteer(s, "promote", "let the current wave of a host update pass", hubapi.Steering{}),
			onHostUpdate("cancel", "delete a host update; commands and reboots that have begun are finished", []cli.Flag{optionalReasonFlag()},
				func(c *cli.Context, h *hubclient.Client, u *api.HostUpdate) error {
					// A deletion has no field for a reason, so a hold takes it to the audit log.
					if reason := strings.TrimSpace(c.String("reason")); reason != "" {
						if err := h.SteerHostUpdate(c.Context, u.Name, hubapi.Steering{Hold: new(true), Reason: reason}); err != nil {
							return err
						}
					}
					err := h.DeleteHostUpdate(c.Context, u.Name)
					if err == nil {
						fmt.Fprintf(s.Out, "host update %s is deleted\n", u.Name)
					}
					return err
				}),
		},
	}
}

// onHostUpdate returns a command whose argument names a host update.
func onHostUpdate(name, usage string, flags []cli.Flag, act func(*cli.Context, *hubclient.Client, *api.HostUpdate) error) *cli.Command {
	return &cli.Command{Name: name, Usage: usage, ArgsUsage: "UPDATE", Flags: hubFlags(flags...), Action: func(c *cli.Context) error {
		update, err := oneArgument(c, "host update")
		if err != nil {
			return err
		}
		h, err := connectHub(c)
		if err != nil {
			return err
		}
		u, err := h.HostUpdate(c.Context, update)
		if err != nil {
			return remedy.Wrap(err, "`atoll fleet host updates` lists the host updates")
		}
		return act(c, h, u)
	}}
}

// hostSteer promotes if change has no hold.
func hostSteer(s Streams, verb, usage string, change hubapi.Steering) *cli.Command {
	return onHostUpdate(verb, usage, []cli.Flag{reasonFlag()}, func(c *cli.Context, h *hubclient.Client, u *api.HostUpdate) (err error) {
		if change.Reason, err = hostReason(c); err != nil {
			return err
		}
		if change.Hold == nil {
			if u.Spec.Hold {
				return remedy.Wrap(fmt.Errorf("host update %s is on hold", u.Name), "run `atoll fleet host resume` first")
			}
			change.Promote = new(u.Status.Rollout.Wave + 1)
		}
		if err = h.SteerHostUpdate(c.Context, u.Name, change); err == nil {
			fmt.Fprintf(s.Out, "%s accepted; see `atoll fleet host show %s`\n", verb, u.Name)
		}
		return err
	})
}

func hostReason(c *cli.Context) (string, error) {
	reason := strings.TrimSpace(c.String("reason"))
	if reason == "" {
		return "", argument.Wrong(remedy.Wrap(errors.New("this needs a reason, for the audit log"), "add --reason TEXT"))
	}
	return reason, nil
}

func hostUpdates(s Streams) *cli.Command {
	return &cli.Command{Name: "updates", Usage: "list the host updates", Flags: hubFlags(outputFlag(listFormats)), Action: func(c *cli.Context) error {
		if c.Args().Present() {
			return argument.Wrong(remedy.Wrap(errors.New("this command takes no argument"), "use `atoll fleet host show` for one update"))
		}
		h, err := connectHub(c)
		if err != nil {
			return err
		}
		all, err := h.HostUpdates(c.Context)
		if apierrors.IsForbidden(err) { // the objects name sites of all grants
			all, err = h.OwnHostUpdates(c.Context)
		}
		if err != nil {
			return err
		}
		return printList(c, s, "UPDATE\tSTATE\tREASON\tMESSAGE", all, func(u api.HostUpdate) []any {
			return []any{u.Name, u.Status.Rollout.State, wire.OneLine(u.Spec.Reason), u.Status.Rollout.Message}
		})
	}}
}

func printHostUpdate(w io.Writer, u *api.HostUpdate) error {
	st := u.Status.Rollout
	if st.State == "" {
		fmt.Fprintf(w, "host update %s is created; follow it with `atoll fleet host show --wait %[1]s`\n", u.Name)
		return nil
	}
	fmt.Fprintf(w, "%s  %s: %s\nreason: %s\n\n", u.Name, st.State, afterState(st.Message), wire.OneLine(u.Spec.Reason))
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "WAVE\tSITES\tWAITING\tUPDATING\tUPDATED\tFAILED\tOFFLINE\tPOSTPONED")
	for i, n := range st.Waves {
		printable.Rowf(table, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\n",
			cmp.Or(n.Name, fmt.Sprint(i+1)), n.Sites, n.Waiting, n.Changing, n.Healthy, n.Failed, n.Unreachable, n.Postponed)
	}
	if len(u.Status.Sites) > 0 {
		fmt.Fprintln(table, "\nSITE\tSTATE\tMESSAGE")
	}
	for _, site := range u.Status.Sites {
		printable.Rowf(table, "%s\t%s\t%s\n", site.Name, site.State, site.Message)
	}
	if more := notUpdated(u) - len(u.Status.Sites); more > 0 {
		fmt.Fprintf(table, "and %d more; `atoll fleet host list` has all sites\n", more)
	}
	return table.Flush()
}

func notUpdated(u *api.HostUpdate) int {
	return u.Status.Rollout.Totals.Sites - u.Status.Rollout.Totals.Healthy + u.Status.Skipped
}

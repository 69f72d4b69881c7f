package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

func hostWaitFlags(before ...cli.Flag) []cli.Flag {
	return append(before,
		cmdline.Wait("follow the update, and fail unless every selected site is updated"),
		cmdline.Timeout(0),
		outputFlag(allFormats))
}

func hostUpdate(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "update",
		Usage: "update and reboot the hosts of sites, in waves and one node at a time",
		Description: "Each node runs its own --host-update-command, and is drained and rebooted if the system asks for a reboot.\n" +
			"Windows, freezes and holds apply. The update continues if this command is interrupted.\n" +
			"You need atoll-fleet-editor and, if you have grants, the role operator for all sites.\n\n" +
			"Examples:\n\n   atoll fleet host update --site store-0421 --reason \"January patches\" --yes --wait\n" +
			"   atoll fleet host update --sites region=south --reason \"January patches\" --yes",
		Flags: hostSiteFlags(hostWaitFlags(reasonFlag(),
			&cli.BoolFlag{Name: "all", Usage: "update all sites"},
			&cli.BoolFlag{Name: "allow-downtime", Usage: "include sites with fewer than three servers, which are down during a reboot"},
			&cli.IntFlag{Name: "at-once", Usage: "update at most this many sites at a time"},
			cmdline.DryRun("list the sites that would be updated, and change nothing"),
			&cli.BoolFlag{Name: "yes", Usage: "confirm the operation"},
		)...),
		Action: func(c *cli.Context) error { return updateHosts(c, s) },
	}
}

func hostUpdateSpec(c *cli.Context) (spec api.HostUpdateSpec, err error) {
	spec = api.HostUpdateSpec{Site: c.String("site"), AllowDowntime: c.Bool("allow-downtime"), AtOnce: c.Int("at-once")}
	// An empty variable in a script must not select the whole fleet.
	if named := spec.Site != "" || strings.TrimSpace(c.String("sites")) != ""; named == c.Bool("all") {
		return spec, argument.Wrong(remedy.Wrap(errors.New("it is unclear which sites are meant"), "give one of --site NAME, --sites SELECTOR and --all"))
	}
	if spec.AtOnce < 0 {
		return spec, argument.Wrong(remedy.Wrap(errors.New("--at-once is negative"), "give a number of sites"))
	}
	if spec.Site == "" {
		if spec.Selector, err = api.ParseSelector(c.String("sites")); err != nil {
			return spec, argument.Wrong(remedy.Wrap(fmt.Errorf("read --sites: %w", err), "write a label selector, such as region=south"))
		}
	}
	if !c.Bool("dry-run") {
		spec.Reason, err = hostReason(c)
	}
	return spec, cmp.Or(err, checkOutput(c))
}

func updateHosts(c *cli.Context, s Streams) error {
	spec, err := hostUpdateSpec(c)
	if err != nil {
		return err
	}
	h, sites, err := selectHostSites(c)
	if err != nil {
		return err
	}
	var included []string
	for _, site := range sites {
		if why := hostorder.WhySkipped(&site, spec.AllowDowntime); why != "" {
			fmt.Fprintf(s.Err, "%s is skipped: %s\n", site.Name, why)
		} else {
			included = append(included, site.Name)
		}
	}
	switch {
	case len(sites) == 0:
		return remedy.Wrap(errors.New("no site is selected"), "`atoll fleet site list` shows the sites")
	case len(included) == 0:
		return remedy.Wrap(errors.New("every selected site is skipped"), "remove the causes that are listed above")
	case c.Bool("dry-run"):
		fmt.Fprintf(s.Err, "Dry run: this would update and might reboot every node of %s\n", prose.Count(len(included), "site"))
		return printList(c, s, "SITE", included, func(name string) []any { return []any{name} })
	case !c.Bool("yes"):
		return argument.Wrong(remedy.Wrap(fmt.Errorf("this updates and may reboot every node of %s", prose.Count(len(included), "site")), "add --yes to confirm"))
	}
	u, err := h.CreateHostUpdate(c.Context, time.Now().UTC().Format("h-20060102-1504-")+rand.String(4), spec)
	if err != nil {
		return err
	}
	return showHostUpdate(c, s, h, u)
}

func showHostUpdate(c *cli.Context, s Streams, h *hubclient.Client, u *api.HostUpdate) (err error) {
	warnOfTimeoutWithoutWait(c, s)
	if c.Bool("wait") {
		u, err = awaitHostUpdate(c.Context, h, u, c.Duration("timeout"), s.Err)
	}
	return cmp.Or(printAs(s, c.String("output"), u, func(w io.Writer) error { return printHostUpdate(w, u) }), err)
}

// awaitHostUpdate outlasts a restart of the hub. It returns the last state that it has seen.
func awaitHostUpdate(ctx context.Context, h *hubclient.Client, u *api.HostUpdate, timeout time.Duration, log io.Writer) (*api.HostUpdate, error) {
	began, shown := time.Now(), map[string]string{}
	say := func(subject, text string) {
		if text != "" && shown[subject] != text {
			shown[subject] = text
			fmt.Fprintf(log, "%6s  %s: %s\n", time.Since(began).Round(time.Second), subject, text)
		}
	}
	for {
		switch next, err := h.HostUpdate(ctx, u.Name); {
		case apierrors.IsNotFound(err):
			return u, fmt.Errorf("host update %s was cancelled", u.Name)
		case apierrors.IsUnauthorized(err):
			return u, err
		case err != nil:
			say(u.Name, err.Error())
		default:
			u = next
			say(u.Name, u.Status.Rollout.Message)
		}
		for _, site := range u.Status.Sites {
			if site.State == hosts.Failed || u.Status.Rollout.Totals.Sites <= 10 { // the steps of many sites would bury the failures
				say(site.Name, site.Message)
			}
		}
		switch st := u.Status.Rollout; {
		case st.State == api.RolloutDone && notUpdated(u) == 0:
			return u, nil
		case st.State == api.RolloutDone && st.Totals.Changing == 0, st.State == api.RolloutHalted && u.Spec.Hold:
			return u, remedy.Wrap(fmt.Errorf("host update %s: %s", u.Name, st.Message),
				"repair the failed or skipped sites and update them with --site; `atoll fleet host resume` continues a halted update")
		case timeout > 0 && time.Since(began) > timeout, !retry.Sleep(ctx, time.Second):
			return u, remedy.Wrap(fmt.Errorf("stopped following host update %s, which continues", u.Name), "run `atoll fleet host show --wait %s`", u.Name)
		}
	}
}

package cli

import (
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

func rolloutRetry(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "retry",
		Usage:     "try the release once more at the sites that have rolled it back",
		ArgsUsage: "NAME",
		Description: "Sites retry wave by wave and in their windows; an offline site does so when it reconnects.\n" +
			"A halted rollout stays halted for all other sites.\n\n" +
			"Examples:\n\n   atoll fleet rollout retry r-000012 --reason \"the payment provider is back\"\n" +
			"   atoll fleet rollout retry r-000012 --site store-0421 --reason \"the printer is plugged in\"",
		Flags: hubFlags(
			&cli.StringSliceFlag{Name: "site", Usage: "retry at this site only; may be repeated"},
			cmdline.FleetReason("reason, saved in the audit log"),
		),
		Action: withHubAndName("rollout", func(c *cli.Context, h *hubclient.Client, name string) error {
			keys := c.StringSlice("site")
			if i := slices.IndexFunc(keys, func(site string) bool { return !wire.ValidName(site) }); i >= 0 {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("--site %q is not the name of a site", keys[i]), "leave out --site for all sites"))
			}
			if len(keys) == 0 {
				keys = []string{api.RetryAll}
			}
			r, _, err := rolloutToSteer(c.Context, s.Err, h, name)
			if err != nil {
				return err
			}
			r, err = h.Retry(c.Context, r.Name, keys, c.String("reason"), s.Err)
			if err != nil {
				return fmt.Errorf("retry rollout %s: %w", name, err)
			}
			_, err = fmt.Fprintf(s.Out, "%s: %s\n", r.Name, describeRetry(r, keys[0]))
			return err
		}),
	}
}

// retryingSites names the sites of the request that has a key. The hub gives them all the same time.
func retryingSites(r *api.Rollout, key string) string {
	var names []string
	for site, at := range r.Spec.Retries {
		if site != api.RetryAll && at.Time.Equal(r.Spec.Retries[key].Time) {
			names = append(names, site)
		}
	}
	if len(names) == 0 {
		return "the regions"
	}
	slices.Sort(names)
	return prose.Some(names, listedSites)
}

func describeRetry(r *api.Rollout, key string) string {
	switch who := retryingSites(r, key); {
	case r.Spec.Undo != "":
		return who + " will try the undo again"
	case r.Spec.Hold:
		return who + " will try the release again; the rollout stays halted until it is resumed"
	default:
		return who + " will try the release again"
	}
}

// retryLines says how far a retry is, and suggests one where sites have rolled back.
func retryLines(r *api.Rollout) (text string) {
	if r.Status.Retry != "" {
		text = "retry: " + r.Status.Retry + "\n"
	}
	if r.Status.Totals.RolledBack > 0 && r.Spec.Undo == "" && !lostAllApps(r) && (!r.Spec.Hold || r.Status.State == api.RolloutHalted) {
		text += "if the release was not at fault, try it again: atoll fleet rollout retry " + r.Name + "\n"
	}
	return text
}

package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/term"
)

const parallelChecks = 8

func siteBackupsCheck(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "check",
		Usage:     "check now that the hub has every object of a site's newest backup",
		ArgsUsage: "[SITE...]",
		Description: "Without a name, all enrolled sites are checked. The hub does the same every hour. It compares names and sizes, and\n" +
			"cannot read the content; `verify` does that. A site whose backup is damaged or missing is asked\n" +
			"for a new one. A backup that lacks a claim is incomplete, unless the claim is expendable. In all three cases the exit code is 3.\n\n" +
			"Examples:\n\n   atoll fleet site backups check\n   atoll fleet site backups check store-0421",
		Flags: hubFlags(outputFlag(allFormats)),
		Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
			checks, failure := checkSiteBackups(c.Context, h, c.Args().Slice())
			if failure != nil && len(checks) == 0 {
				return failure
			}
			err := cmp.Or(printList(c, s, "SITE\tRESULT\tTAKEN\tOBJECTS\tSIZE\tDETAIL", checks, checkRow), failure)
			if err == nil && slices.ContainsFunc(checks, func(one hubapi.BackupCheck) bool {
				return one.State == hubapi.BackupDamaged || one.State == hubapi.BackupMissing || one.State == hubapi.BackupIncomplete
			}) {
				return term.ErrProblems
			}
			return err
		}),
	}
}

// checkSiteBackups goes on after a failure, so that one region that is cut off does not hide the other sites. It returns
// the first error, and no checks if all have failed.
func checkSiteBackups(ctx context.Context, h *hubclient.Client, names []string) ([]hubapi.BackupCheck, error) {
	if len(names) == 0 {
		all, err := h.Sites(ctx, "", "")
		if err != nil {
			return nil, err
		}
		for i := range all {
			if all[i].Status.Phase != api.PhasePending { // a revoked site may be the one that is about to be restored
				names = append(names, all[i].Name)
			}
		}
	}
	checks, failures := make([]hubapi.BackupCheck, len(names)), make([]error, len(names))
	var group errgroup.Group
	group.SetLimit(parallelChecks)
	for i, name := range names {
		group.Go(func() error {
			if checks[i], failures[i] = h.CheckSiteBackup(ctx, name); failures[i] == nil {
				return nil
			}
			checks[i] = hubapi.BackupCheck{Site: name, State: hubapi.BackupUnchecked, Detail: wire.OneLine(failures[i].Error())}
			return fmt.Errorf("check the backup of %s: %w", name, failures[i])
		})
	}
	err := group.Wait()
	if !slices.Contains(failures, nil) {
		return nil, err
	}
	return checks, err
}

func checkRow(c hubapi.BackupCheck) []any {
	if c.State == hubapi.BackupDamaged && c.Usable.IsZero() {
		c.Detail += "; no backup is complete"
	} else if c.State == hubapi.BackupDamaged {
		c.Detail += "; the newest complete backup was taken " + ago(c.Usable)
	}
	if c.State == hubapi.BackupUnchecked && c.Taken.IsZero() {
		return []any{c.Site, c.State, "", "", "", c.Detail}
	}
	if c.Objects == 0 {
		return []any{c.Site, c.State, ago(c.Taken), "", "", c.Detail}
	}
	return []any{c.Site, c.State, ago(c.Taken), c.Objects, prose.Bytes(c.SizeBytes), c.Detail}
}

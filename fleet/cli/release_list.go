package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

// releasesOnTerminal is how many releases a terminal shows by default. A script would not notice that some are missing.
const releasesOnTerminal = 50

var fullReleaseName = regexp.MustCompile(`^r-[0-9]{6,18}$`)

func releaseList(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "list",
		Usage: "list releases, newest last",
		Description: "On a terminal, the table shows the newest 50 releases. Pipes, files and the other formats get all.\n\n" +
			"Examples:\n\n   atoll fleet release list\n   atoll fleet release list --limit 20 --before r-000120",
		Flags: hubFlags(outputFlag(listFormats),
			&cli.IntFlag{Name: "limit", Usage: "number of releases to list, or 0 for all", DefaultText: "50 on a terminal, otherwise all"},
			&cli.StringFlag{Name: "before", Usage: "list only releases that are older than this one"}),
		Before: func(c *cli.Context) error {
			if limit := c.Int("limit"); limit < 0 || limit > hubapi.MaxReleasePage {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("--limit %d is not from 0 to %d", limit, hubapi.MaxReleasePage), "use --limit 0 for all releases"))
			}
			if before := c.String("before"); before != "" && !fullReleaseName.MatchString(before) {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("--before %q is not the name of a release", before), "write it like r-000120"))
			}
			return nil
		},
		Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
			limit, table := c.Int("limit"), !slices.Contains(strings.Fields(listFormats), c.String("output"))
			if table && !c.IsSet("limit") && term.IsTerminal(s.Out) {
				limit = releasesOnTerminal
			}
			list, older, err := h.LastReleases(c.Context, limit, c.String("before"))
			if err != nil {
				return err
			}
			meta := func(r api.Release) metav1.ObjectMeta { return r.ObjectMeta }
			err = printByTeam(c, s, h, "RELEASE\tCOMMIT\tAUTHOR\tMESSAGE\tSITES\tACTIVE\tFAILED\tCREATED", list, meta, func(r api.Release) []any {
				return []any{r.Name, r.Spec.ShortCommit, r.Spec.Author, r.Spec.Title,
					r.Status.Sites, r.Status.Active, r.Status.Failed, r.CreationTimestamp.UTC().Format(time.RFC3339)}
			})
			if err == nil && table && older && len(list) > 0 {
				fmt.Fprintf(s.Err, "There are older releases: add --before %s, or --limit 0 for all.\n", list[0].Name)
			}
			return err
		}),
	}
}

package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi/imageapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetRegistry(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "registry",
		Usage:       "pack data into images at the hub, and list and delete its images",
		Subcommands: []*cli.Command{registryList(s), registryPack(s), registryDelete(s)},
	}
}

func registryList(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "list",
		Usage:       "list tags, and whether a release names their image",
		ArgsUsage:   "[REPOSITORY]",
		Description: "Examples:\n\n   atoll fleet registry list\n   atoll fleet registry list shop/till",
		Flags:       hubFlags(outputFlag(allFormats)),
		Action: func(c *cli.Context) error {
			if c.NArg() > 1 {
				return argument.Wrong(remedy.Wrap(errors.New("there is more than one argument"), "name one repository, or none"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			images, err := h.Images(c.Context, withoutHub(c.Args().First(), h.URL()))
			if err != nil {
				return err
			}
			return printList(c, s, "REPOSITORY\tTAG\tPUSHED\tRELEASED\tDIGEST", images, func(image imageapi.Image) []any {
				released := "no"
				if image.Released {
					released = "yes"
				}
				return []any{image.Repository, image.Tag, image.Pushed.Format(time.RFC3339), released, image.Digest}
			})
		},
	}
}

func registryDelete(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "delete",
		Usage:     "delete a tag, or an image with all its tags",
		ArgsUsage: "REPOSITORY:TAG | REPOSITORY@DIGEST",
		Description: "The hub keeps an image for as long as a release names it, and frees the space of other untagged images\n" +
			"after six hours.\n\nExample:\n\n   atoll fleet registry delete shop/till:1.4",
		Flags: hubFlags(),
		Action: withHubAndName("image", func(c *cli.Context, h *hubclient.Client, image string) error {
			if err := h.DeleteImage(c.Context, withoutHub(image, h.URL())); err != nil {
				return err
			}
			fmt.Fprintln(s.Err, "deleted")
			return nil
		}),
	}
}

// withoutHub accepts a name as it stands in a pod.
func withoutHub(name, hubURL string) string {
	return strings.TrimPrefix(name, strings.TrimPrefix(hubURL, "https://")+"/")
}

package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/internal/hubclient"
	"github.com/atollhq/atoll/fleet/internal/imageapi"
	"github.com/atollhq/atoll/pkg/argument"
	"github.com/atollhq/atoll/pkg/remedy"
)

func fleetRegistry(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "registry",
		Usage:       "list and delete the images that were pushed to the hub",
		Subcommands: []*cli.Command{registryList(s), registryDelete(s)},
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
			return printAs(s, c.String("output"), images, func(w io.Writer) error { return printRegistryTags(w, images) })
		},
	}
}

func printRegistryTags(w io.Writer, images []imageapi.Image) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "REPOSITORY\tTAG\tPUSHED\tRELEASED\tDIGEST")
	for _, image := range images {
		released := "no"
		if image.Released {
			released = "yes"
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\n", image.Repository, image.Tag, image.Pushed.Format(time.RFC3339), released, image.Digest)
	}
	return tw.Flush()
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

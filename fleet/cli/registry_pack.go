package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/urfave/cli/v2"
	"oras.land/oras-go/v2/registry"

	"github.com/atollhq/atoll/fleet/cli/dataimage"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

func registryPack(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "pack",
		Usage:     "pack a directory into an image at the hub, and print its digest",
		ArgsUsage: "DIRECTORY REPOSITORY:TAG",
		Description: "Pods mount the image as an image volume. The same names and contents always give the same digest.\n" +
			"The command is safe to interrupt.\n\nExample:\n\n   atoll fleet registry pack ./export prices:2026-12-24",
		Flags: hubFlags(),
		Action: func(c *cli.Context) error {
			if c.NArg() != 2 {
				return argument.Wrong(remedy.Wrap(errors.New("pack takes a directory and an image"),
					"name both, as in ./export prices:2026-12-24"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			name, tag, _ := strings.Cut(withoutHub(c.Args().Get(1), h.URL()), ":")
			image := registry.Reference{Repository: name, Reference: tag}
			if image.ValidateRepository() != nil || image.ValidateReferenceAsTag() != nil {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("%q is not REPOSITORY:TAG", c.Args().Get(1)),
					"write a repository in lower case and a tag, without a host, as in prices:2026-12-24"))
			}
			err = packDirectory(c.Context, s, h, c.Args().First(), image)
			if err != nil {
				return fmt.Errorf("pack %s: %w", c.Args().First(), err)
			}
			return nil
		},
	}
}

func packDirectory(ctx context.Context, s Streams, h *hubclient.Client, path string, image registry.Reference) error {
	root, err := os.OpenRoot(path) // so that no symbolic link sends another file of this machine to the sites
	if err != nil {
		return remedy.Wrap(err, "name the directory that holds the data")
	}
	defer func() { _ = root.Close() }() // only read
	directory, err := dataimage.List(root.FS())
	if err != nil {
		return err
	}
	if len(directory.Skipped) > 0 {
		fmt.Fprintf(s.Err, "leaving out %s\n", prose.Some(directory.Skipped, 5))
	}
	fmt.Fprintf(s.Err, "packing %s, %s\n", prose.Count(directory.Files, "file"), prose.Bytes(directory.SizeBytes))
	digest, err := directory.Push(ctx, h.Repository(image.Repository), image.Reference)
	if err != nil {
		return h.ExplainRegistry(err)
	}
	_, err = fmt.Fprintln(s.Out, digest)
	return err
}

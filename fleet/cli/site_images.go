package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/prose"
)

// runningImage keeps the sites that run an image, and says so if none does.
func runningImage(ctx context.Context, notes io.Writer, h *hubclient.Client, list []api.Site, image string) ([]api.Site, error) {
	found, err := h.SitesWithImage(ctx, image)
	if err != nil {
		return nil, fmt.Errorf("find the sites that run the image: %w", err)
	}
	printWarnings(notes, found.Warnings)
	list = slices.DeleteFunc(list, func(site api.Site) bool {
		_, runs := slices.BinarySearch(found.Sites, site.Name)
		return !runs
	})
	switch n := len(found.Sites); {
	case n == 0 && len(found.Warnings) > 0:
		_, err = fmt.Fprintf(notes, "No other site runs the image %s.\n", image)
	case n == 0:
		_, err = fmt.Fprintf(notes, "No site runs the image %s. `atoll fleet site show SITE` lists a site's images.\n", image)
	case len(list) == 0:
		_, err = fmt.Fprintf(notes, "No selected site runs the image %s; %s %s.\n", image, prose.Count(n, "other site"), prose.Pick(n, "does", "do"))
	}
	return list, err
}

package rolloutctl

import (
	"fmt"
	"slices"
	"strings"
)

// prefetchReleases is how many of the newest releases have their images fetched ahead. A quick correction may follow a
// release while sites are still on their way to that release, so it is more than one.
const prefetchReleases = 3

const lacksImages = "; the hub lacks layers of "

func (c *Controller) newestReleases() (names []string) {
	for _, entry := range c.cfg.Catalog.Recent(prefetchReleases) {
		names = append(names, entry.Name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.ledger.Active { // a rollout can outlast many pushes
		if r.InProgress() && !slices.Contains(names, r.Spec.Release) {
			names = append(names, r.Spec.Release)
		}
	}
	return names
}

// withLackingImages makes a rollout's message say so if later sites still depend on another registry.
func (c *Controller) withLackingImages(message, release, team string) string {
	message, _, _ = strings.Cut(message, lacksImages) // a message that was read back has the previous note
	if images, reason := c.images.Lacking(release, team); reason != "" {
		return fmt.Sprintf("%s%s%d of this release's images: %s", message, lacksImages, images, reason)
	}
	return message
}

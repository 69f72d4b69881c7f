package region

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/distribution/reference"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
)

func (r *Region) isParent(host string) bool {
	same := func(name string) bool {
		return strings.EqualFold(strings.TrimSuffix(name, ":443"), strings.TrimSuffix(host, ":443"))
	}
	order := r.order.Load()
	return same(r.cfg.parentHost) || (order != nil && slices.ContainsFunc(order.Hosts, same))
}

// Upstream returns the way to the parent's registry if host names it, and otherwise nil. r may be nil.
func (r *Region) Upstream(host string) *imagestore.Upstream {
	if r == nil || !r.isParent(host) {
		return nil
	}
	return &imagestore.Upstream{Client: &http.Client{Transport: r.link}}
}

// Images is the image store as a region's releases see it.
type Images struct {
	imagestore.Reader
	Region *Region
}

// Hosts counts the parent's registry as the hub's own, because nodes cannot pull from there.
func (i Images) Hosts(text string) bool {
	named, err := reference.ParseNormalizedNamed(text)
	return (err == nil && i.Region.isParent(reference.Domain(named))) || i.Reader.Hosts(text)
}

// Resolve takes the digest that the parent has pinned. A tag may move between the turns of two regions, and the later
// region must get the image that the earlier one has tried.
func (i Images) Resolve(ctx context.Context, text string) (ocispec.Descriptor, error) {
	if order := i.Region.order.Load(); order != nil && order.Images[text] != "" && !strings.Contains(text, "@") {
		text += "@" + string(order.Images[text])
	}
	return i.Reader.Resolve(ctx, text)
}

package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/remedy"
)

// Charts implements fetch.HubCharts. It is a function because the image store is built after the sources, whose host
// settings the store needs.
type Charts func() imagestore.Reader

// Hosts implements fetch.HubCharts.
func (store Charts) Hosts(repository string) bool { return store().Hosts(repository) }

// Authorize implements fetch.HubCharts.
func (Charts) Authorize(ctx context.Context, repository string) error {
	_, name, _ := strings.Cut(repository, "/")
	switch own := team.From(ctx); {
	case own != "" && imagestore.TeamOf(name) != own:
		return remedy.Wrap(fmt.Errorf("%s is %w", name, imagestore.ErrOtherTeam), "push the chart below %s/", own)
	case imagestore.IsCache(name): // an untrusted plan must not use the credentials of that registry
		return remedy.Wrap(fmt.Errorf("%s is the hub's cache of another registry", name), "name that registry itself")
	}
	return nil
}

// Open implements fetch.HubCharts.
func (store Charts) Open(ctx context.Context, repository, tag, sum string) (io.ReadCloser, error) {
	// Reading the manifest gives a team the chart that the platform has pushed below the team's name. The result does
	// not matter: the tag may have moved, and the digest decides.
	_, _ = store().Resolve(ctx, repository+":"+tag)
	blob, err := store().OpenBlob(ctx, repository, digest.Digest(sum))
	if errors.Is(err, imagestore.ErrNotFound) {
		return nil, remedy.Wrap(errors.New("the hub's registry does not have the package that fleet.lock pins"),
			"push the chart with `helm push`, then run `atoll fleet lock --update` and commit fleet.lock")
	}
	return blob, err
}

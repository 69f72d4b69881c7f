package hub

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/backup/recovery"
	"github.com/atollhq/atoll/fleet/hub/images/imageserve"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/images/registry"
	"github.com/atollhq/atoll/fleet/hub/regions/region"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/remedy"
)

// imageBackend returns nil for images in the data directory.
func imageBackend(cfg Config) (objects.Store, error) {
	if cfg.ImageBucket != "" {
		return objects.NewBucket(cfg.ImageBucket, cfg.ImageBucketRegion, cfg.ImageBucketCredentials)
	}
	if cfg.ImageBucketRegion != "" || cfg.ImageBucketCredentials != "" {
		return nil, remedy.Wrap(errors.New("the image bucket has a region or credentials, but no address"), "add --image-bucket https://ENDPOINT/BUCKET/PREFIX")
	}
	return nil, nil
}

// wireImages builds the image store, and the server through which sites read it.
func (h *Hub) wireImages(p *parts) {
	names := []string{h.url.Host}
	for _, name := range h.cfg.Names {
		names = append(names, net.JoinHostPort(name, h.port()))
	}
	registries := p.sources.Remotes().Registries()
	p.images = imagestore.New(imagestore.Config{
		Dir: h.paths.images, Backend: h.imageBackend, Replicated: h.several(), Names: names,
		Upstreams: func(ctx context.Context, host string) (*imagestore.Upstream, error) {
			if parent := p.region.Upstream(host); parent != nil {
				return parent, nil
			}
			client, plainHTTP, err := registries.Client(ctx, host)
			if client == nil {
				return nil, err
			}
			return &imagestore.Upstream{Client: client, PlainHTTP: plainHTTP}, nil
		},
		Roots: func(ctx context.Context) ([]digest.Digest, error) {
			released, err := p.releases.ImageRoots(ctx)
			running, runsErr := p.runs.ImageRoots(ctx)
			return append(released, running...), errors.Join(err, runsErr)
		},
		Log: h.log.With("component", "images"),
	})
	p.imageServer = imageserve.New(imageserve.Config{
		Desired: func(ctx context.Context, site string) (*wire.Desired, error) {
			d, err := recovery.DesiredWithGuests(ctx, h.sites, site)
			if errors.Is(err, sites.ErrNotFound) {
				return nil, nil
			}
			return d, err
		},
		Other: func(ctx context.Context, site string, image digest.Digest) (string, error) {
			return p.runs.ImageReference(ctx, site, image)
		},
		ReadBundle: p.blobs.Read, Images: p.images, Derived: p.images, Scratch: p.images.Scratch,
		Log: h.log.With("component", "image-transfer"),
	})
}

// ownRegistry includes the parent's registry in a region.
func (p *parts) ownRegistry() imagestore.Reader {
	if p.region == nil {
		return p.images
	}
	return region.Images{Reader: p.images, Region: p.region}
}

func (h *Hub) registryRoutes() []route.Route {
	p := h.parts
	return registry.Config{
		Store: p.images, Authorize: authorizeImages(p.gate), Teams: imageTeams(p.gate),
		Audit: p.audit.Record, Log: h.log.With("component", "registry"),
	}.Routes()
}

// authorizeImages asks RBAC about the resource "images", with the repository as the resource's name.
func authorizeImages(gate *auth.Gate) func(r *http.Request, verb, repository string) (string, error) {
	return func(r *http.Request, verb, repository string) (string, error) {
		who, err := gate.User(r)
		if err != nil {
			return "", remedy.Wrap(registry.ErrUnauthenticated, "log in with any user name, and a token from `atoll fleet user create` as the password")
		}
		if verb == registry.VerbLogin {
			return who.GetName(), nil
		}
		// A TeamGrant covers the name TEAM, which stands for the repositories below it and must not open all blobs.
		if gate.Scope(who).TeamRole(repository) != access.None {
			repository = ""
		}
		if err = gate.May(r.Context(), who, verb, "images", repository); errors.Is(err, auth.ErrForbidden) {
			err = fmt.Errorf("%w: %w", registry.ErrForbidden, err)
		}
		return who.GetName(), err
	}
}

// imageTeams lets a team's viewers pull and list, and its operators push and delete too.
func imageTeams(gate *auth.Gate) func(r *http.Request, verb string) []string {
	return func(r *http.Request, verb string) []string {
		who, err := gate.User(r)
		if err != nil {
			return nil
		}
		scope, needed := gate.Scope(who), access.Operator
		if verb == registry.VerbPull || verb == registry.VerbList {
			needed = access.Viewer
		}
		return slices.DeleteFunc(scope.Teams(), func(team string) bool { return scope.TeamRole(team) < needed })
	}
}

package release

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/images/signature"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// keysSecretType marks the Secrets with the keys that must have signed images. They are in the hub's API and not in
	// the repository, so that whoever may push cannot change them.
	keysSecretType = "fleet.atoll.dev/image-keys"

	retryImagesEvery = time.Minute
	retryReleases    = 3 // of the newest
)

// SignaturePolicy returns the function that reads the policy for pins.Service.
func SignaturePolicy(client *objects.Client) func(context.Context) (*signature.Policy, error) {
	return func(ctx context.Context) (*signature.Policy, error) {
		secrets, err := client.SecretsOfType(ctx, keysSecretType)
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("list the Secrets of image keys: %w", err), "push again")
		}
		policy := &signature.Policy{}
		for _, secret := range secrets {
			if err := policy.Add(secret.Data); err != nil {
				return nil, remedy.Wrap(fmt.Errorf("the hub's Secret %s/%s: %w", objects.SecretsNamespace, secret.Name, err),
					"ask the hub's administrator to correct that Secret")
			}
		}
		return policy, nil
	}
}

// ImageRoots implements imagestore.Roots: the images of the releases that keep their bundles, and of every assignment.
func (p *Publisher) ImageRoots(ctx context.Context) ([]digest.Digest, error) {
	if !p.loaded.Load() {
		return nil, errors.New("this replica has not loaded the releases")
	}
	var releases []string
	for _, entry := range p.cfg.Catalog.Recent(keepReleases) {
		releases = append(releases, entry.Name)
	}
	digests, err := p.cfg.Pins.Digests(ctx, releases)
	if err != nil {
		return nil, err
	}
	roots := make([]digest.Digest, 0, len(digests))
	for d := range digests {
		roots = append(roots, digest.Digest(d))
	}
	return roots, nil
}

// retryImages releases an app to the sites that wait for an image, once the image can be resolved.
func (p *Publisher) retryImages(ctx context.Context) {
	for range loop.Every(ctx, retryImagesEvery) {
		for _, entry := range p.cfg.Catalog.Recent(retryReleases) {
			resolved, err := p.cfg.Pins.Retry(ctx, entry.Name)
			if err != nil && ctx.Err() == nil {
				p.cfg.Log.Warn("unresolved images were not looked up again", "release", entry.Name, "err", err)
			}
			if resolved {
				p.SitesChanged()
			}
		}
	}
}

package gateway

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/secrets"
)

const maxExposedSecrets = 500

// exposedSecrets names the encrypted values of the apps that a site is assigned, still runs, or hosts for another site.
func (g *Gateway) exposedSecrets(ctx context.Context, site *api.Site) (lines []string, err error) {
	owners := []string{site.Name}
	if r := site.Status.Recovery; r != nil {
		owners = append(owners, r.Guests...)
	}
	for _, owner := range owners {
		d, err := g.cfg.Sites.Desired(ctx, owner)
		if errors.Is(err, sites.ErrNotFound) {
			continue
		} else if err != nil {
			return nil, err
		}
		for _, a := range d.Apps {
			lines = append(lines, g.secretNames(a.Name, a.Bundle)...)
		}
	}
	running, err := g.cfg.Sites.Apps(ctx, site.Name)
	for _, a := range running {
		if a.Bundle != "" {
			lines = append(lines, g.secretNames(a.Name, a.Bundle)...)
		}
	}
	slices.Sort(lines)
	if lines = slices.Compact(lines); len(lines) > maxExposedSecrets {
		lines = append(lines[:maxExposedSecrets], fmt.Sprintf("and %d more", len(lines)-maxExposedSecrets))
	}
	return lines, err
}

// secretNames decrypts nothing. An unreadable bundle must not prevent a rekey.
func (g *Gateway) secretNames(app string, digest wire.Digest) (lines []string) {
	var bundle *wire.Bundle
	data, err := g.cfg.Blobs.Read(digest)
	if err == nil {
		bundle, err = secrets.InBundle(data)
	}
	if err != nil {
		return []string{fmt.Sprintf("app %s: any secret in bundle %s, which the hub cannot read", app, digest.Short())}
	} else if bundle == nil {
		return nil
	}
	for _, name := range bundle.SecretVariables() {
		lines = append(lines, fmt.Sprintf("app %s: variable %s", app, name))
	}
	for _, document := range secrets.Documents(bundle) {
		if !secrets.IsEncrypted(document) {
			continue
		}
		what := "Helm values"
		if o := (unstructured.Unstructured{Object: document}); o.GetName() != "" {
			what = o.GetKind() + " " + path.Join(o.GetNamespace(), o.GetName())
		}
		for _, place := range secrets.Places(document) {
			lines = append(lines, fmt.Sprintf("app %s: %s, %s", app, what, strings.Join(place, ".")))
		}
	}
	return lines
}

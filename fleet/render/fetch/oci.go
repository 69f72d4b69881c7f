package fetch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/Masterminds/semver/v3"
	"oras.land/oras-go/v2/errdef"
	registry "oras.land/oras-go/v2/registry/remote"
	"oras.land/oras-go/v2/registry/remote/auth"
	"oras.land/oras-go/v2/registry/remote/errcode"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	ociScheme = "oci://"

	// The media types under which Helm pushes a package, now and before version 3.7.
	chartLayer       = "application/vnd.cncf.helm.chart.content.v1.tar+gzip"
	legacyChartLayer = "application/tar+gzip"

	maxManifestBytes = 4 << 20
	maxTags          = 200_000
)

// ociRepository is a repository in a registry.
type ociRepository struct {
	fetcher *Fetcher
	*registry.Repository
}

// openOCI takes oci://host/path, with or without a tag.
func (f *Fetcher) openOCI(ctx context.Context, address string) (ociRepository, error) {
	if err := CheckURL(address); err != nil {
		return ociRepository{}, err
	}
	repository, err := registry.NewRepository(strings.TrimPrefix(address, ociScheme))
	if err != nil {
		return ociRepository{}, remedy.Wrap(err, "write the repository as oci://host/path, without the chart's name or a tag")
	}
	name := repository.Reference.Host()
	host, configured, err := f.lookUp(ctx, name)
	if err != nil {
		return ociRepository{}, err
	}
	login := host.registryLogin(name)
	if login == nil {
		login = f.cfg.RegistryLogin
	}
	if !configured {
		client, err := f.hubClient(ctx, name, login)
		if client != nil || err != nil {
			repository.Client = client
			return ociRepository{f, repository}, err
		}
	}
	repository.PlainHTTP = host.PlainHTTP
	repository.Client = &auth.Client{
		Client:     &http.Client{Transport: &policyTransport{fetcher: f}, CheckRedirect: checkRedirect},
		Credential: login, Cache: auth.NewCache(),
	}
	return ociRepository{f, repository}, nil
}

// explain replaces the errors of oras, which quote addresses and responses.
func (r ociRepository) explain(err error) error {
	host := r.Reference.Host()
	if response, ok := errors.AsType[*errcode.ErrorResponse](err); ok {
		return r.fetcher.statusError(host, response.StatusCode)
	}
	switch {
	case errors.Is(err, errdef.ErrNotFound):
		return r.fetcher.statusError(host, http.StatusNotFound)
	case errors.Is(err, auth.ErrBasicCredentialNotFound):
		return r.fetcher.statusError(host, http.StatusUnauthorized)
	}
	return withoutURL(err)
}

// tag returns the tag of a version, or of the highest version in a range. Helm writes + as _, which a tag may contain.
func (r ociRepository) tag(ctx context.Context, want string) (string, error) {
	if _, err := semver.StrictNewVersion(strings.TrimPrefix(want, "v")); err == nil {
		tag := strings.ReplaceAll(want, "+", "_")
		if _, err := r.Resolve(ctx, tag); err == nil {
			return tag, nil
		} else if !errors.Is(err, errdef.ErrNotFound) {
			return "", r.explain(err)
		}
	}
	var versions []string
	seen := 0
	err := r.Tags(ctx, "", func(page []string) error {
		if seen += len(page) + 1; seen > maxTags {
			return fmt.Errorf("the repository has more than %d tags", maxTags)
		}
		for _, tag := range page {
			if strings.Count(tag, ".") >= 2 { // 1 and 1.2 are moving aliases, not versions
				versions = append(versions, strings.ReplaceAll(tag, "_", "+"))
			}
		}
		return nil
	})
	if err != nil {
		return "", r.explain(err)
	}
	version, err := pickVersion(versions, want)
	return strings.ReplaceAll(version, "+", "_"), err
}

// chartDigest returns the digest of the package under a tag.
func (r ociRepository) chartDigest(ctx context.Context, tag string) (string, error) {
	_, body, err := r.FetchReference(ctx, tag)
	if err != nil {
		return "", r.explain(err)
	}
	defer func() { _ = body.Close() }() // only read
	data, err := readAtMost(body, maxManifestBytes)
	if err != nil {
		return "", err
	}
	var manifest struct {
		Layers []struct {
			MediaType string `json:"mediaType"`
			Digest    string `json:"digest"`
		} `json:"layers"`
	}
	if err := json.Unmarshal(data, &manifest); err != nil {
		return "", fmt.Errorf("read the manifest of tag %s: %w", tag, err)
	}
	for _, layer := range manifest.Layers {
		if layer.MediaType == chartLayer || layer.MediaType == legacyChartLayer {
			return layer.Digest, nil
		}
	}
	return "", remedy.Wrap(fmt.Errorf("tag %s is not a Helm chart", tag), "name a repository that `helm push` wrote to, not that of an image")
}

// blob downloads a package by its digest, so a tag that has moved does not matter.
func (r ociRepository) blob(ctx context.Context, digest string) ([]byte, error) {
	_, body, err := r.Blobs().FetchReference(ctx, digest)
	if err != nil {
		return nil, r.explain(err)
	}
	defer func() { _ = body.Close() }() // only read
	return readAtMost(body, maxChartBytes)
}

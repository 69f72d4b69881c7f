package imagestore

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"oras.land/oras-go/v2/errdef"
	"oras.land/oras-go/v2/registry"
	"oras.land/oras-go/v2/registry/remote"
	"oras.land/oras-go/v2/registry/remote/auth"
	"oras.land/oras-go/v2/registry/remote/errcode"

	"github.com/atollhq/atoll/fleet/internal/credhelper"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/remedy"
)

// Upstream says how to call a listed registry. Client logs in, and decides which redirects may be followed.
type Upstream struct {
	Client    remote.Client
	PlainHTTP bool
}

const (
	// rateLimitPause keeps the retries of many sites from prolonging an upstream's rate limit.
	rateLimitPause  = 30 * time.Second
	maxUpstreamTags = 200_000
)

// upstream returns a client for the repository. Errors: ErrNotServed.
func (r Repository) upstream(ctx context.Context) (*remote.Repository, error) {
	var listed *Upstream
	if list := r.store.cfg.Upstreams; list != nil {
		var err error
		if listed, err = list(ctx, r.host); err != nil {
			return nil, err
		}
	}
	if listed == nil {
		return nil, remedy.Wrap(fmt.Errorf("%w: %s", ErrNotServed, r.host),
			"let an administrator list it, in a Secret of type fleet.atoll.dev/host with host=%s and images=true", r.host)
	}
	return &remote.Repository{
		Reference: registry.Reference{Registry: r.host, Repository: r.path}, Client: listed.Client, PlainHTTP: listed.PlainHTTP,
	}, nil
}

// call runs one exchange with the upstream, and explains its failure. what names the thing that was asked for.
func (r Repository) call(ctx context.Context, what string, exchange func(*remote.Repository) error) error {
	s := r.store
	client, err := r.upstream(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	paused := time.Now().Before(s.paused[r.host])
	s.mu.Unlock()
	if paused {
		return r.statusError(what, http.StatusTooManyRequests)
	}
	if err = exchange(client); err == nil {
		return nil
	}
	if err = r.explain(ctx, what, err); errors.Is(err, ErrRateLimited) {
		s.mu.Lock()
		s.paused[r.host] = time.Now().Add(rateLimitPause)
		s.mu.Unlock()
	}
	return err
}

// explain replaces the errors of oras, which quote responses and signed addresses.
func (r Repository) explain(ctx context.Context, what string, err error) error {
	if helper, failed := errors.AsType[credhelper.Error](err); failed {
		return fmt.Errorf("fetch %s: %w: %w", what, ErrUnauthorized, helper)
	}
	response, answered := errors.AsType[*errcode.ErrorResponse](err)
	request, failed := errors.AsType[*url.Error](err)
	cause := errors.New("its answer is incomplete or does not follow the registry protocol")
	switch {
	case errors.Is(err, ErrNoSpace), errors.Is(err, ErrTooLarge), errors.Is(err, ErrInvalid), errors.Is(err, ErrMismatch):
		return fmt.Errorf("fetch %s: %w", what, err)
	case answered && response.StatusCode == http.StatusNotFound: // oras reports a registry's 404 as ErrNotFound
		cause = errors.New("it, or its token service, answered 404 to a request that must succeed")
	case answered:
		return r.statusError(what, response.StatusCode)
	case errors.Is(err, errdef.ErrNotFound):
		return r.statusError(what, http.StatusNotFound)
	case errors.Is(err, auth.ErrBasicCredentialNotFound):
		return r.statusError(what, http.StatusUnauthorized)
	case ctx.Err() != nil:
		cause = context.Cause(ctx)
	case failed:
		cause = request.Err
	}
	return r.unreachable(what, cause)
}

func (r Repository) unreachable(what string, cause error) error {
	err := fmt.Errorf("fetch %s: %s is %w: %w", what, r.host, ErrUnreachable, cause)
	if remedy.Of(cause) != "" {
		return err
	}
	if _, untrusted := errors.AsType[x509.UnknownAuthorityError](cause); untrusted {
		return remedy.Wrap(err, "add the registry's CA as ca.crt to the hub's Secret for host %s", r.host)
	}
	return remedy.Wrap(err, "check that %s works and that the hub can reach it, then try again", r.host)
}

func (r Repository) statusError(what string, status int) error {
	switch status {
	case http.StatusNotFound:
		return remedy.Wrap(fmt.Errorf("%s was %w in its registry", what, ErrNotFound), "check the name and the tag")
	case http.StatusUnauthorized, http.StatusForbidden:
		return remedy.Wrap(fmt.Errorf("fetch %s: %w: %s answered %d", what, ErrUnauthorized, r.host, status),
			"check the image's name, and the credentials in the hub's Secret for host %s", r.host)
	case http.StatusTooManyRequests:
		return remedy.Wrap(fmt.Errorf("fetch %s: the hub is %w by %s", what, ErrRateLimited, r.host),
			"try again later, or put credentials with a higher limit into the hub's Secret for host %s", r.host)
	}
	return r.unreachable(what, fmt.Errorf("it answered %d %s", status, http.StatusText(status)))
}

func (s *Store) errTimeout() error {
	return fmt.Errorf("it sent nothing for %s", s.cfg.UpstreamTimeout)
}

// shared runs one request for all callers of one team that want the same key at the same time.
func shared[T any](ctx context.Context, s *Store, key string, request func(context.Context) (T, error)) (value T, err error) {
	done := s.requests.DoChan(team.From(ctx)+" "+key, func() (any, error) {
		// The first caller may leave while others still wait.
		ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), s.cfg.UpstreamTimeout,
			fmt.Errorf("it did not answer within %s", s.cfg.UpstreamTimeout))
		defer cancel()
		return request(ctx)
	})
	select {
	case result := <-done:
		return result.Val.(T), result.Err
	case <-ctx.Done():
		return value, ctx.Err()
	}
}

// fetchTag asks the upstream what a tag names, and remembers the answer.
func (r Repository) fetchTag(ctx context.Context, tag string) (digest.Digest, error) {
	return shared(ctx, r.store, r.tagKey(tag), func(ctx context.Context) (d digest.Digest, err error) {
		err = r.call(ctx, r.image(tag), func(client *remote.Repository) error {
			// HEAD does not count against Docker Hub's limit. Some registries give no digest in their answer to it.
			found, err := client.Resolve(ctx, tag)
			if _, noLogin := errors.AsType[credhelper.Error](err); noLogin {
				return err
			}
			_, answered := errors.AsType[*errcode.ErrorResponse](err)
			if _, failed := errors.AsType[net.Error](err); err != nil && !answered && !failed && !errors.Is(err, errdef.ErrNotFound) {
				var body io.ReadCloser
				if found, body, err = client.FetchReference(ctx, tag); err == nil {
					err = body.Close()
				}
			}
			d = found.Digest
			return err
		})
		if errors.Is(err, ErrNotFound) { // a later outage must not bring the tag back
			err = errors.Join(err, r.store.backend.Remove(ctx, r.tagKey(tag)))
		}
		if err != nil {
			return "", err
		}
		if _, err := r.manifest(ctx, d); err != nil {
			return "", err
		}
		return d, r.store.write(ctx, r.tagKey(tag), []byte(d))
	})
}

func (r Repository) fetchManifest(ctx context.Context, d digest.Digest) (Manifest, error) {
	return shared(ctx, r.store, r.manifestKey(d), func(ctx context.Context) (Manifest, error) {
		m, err := r.visibleManifest(ctx, d) // another request may have ended since the caller's miss
		if err == nil {
			return m, nil
		}
		err = r.call(ctx, r.image(d.String()), func(client *remote.Repository) error {
			_, body, err := client.FetchReference(ctx, d.String())
			if err != nil {
				return err
			}
			defer func() { _ = body.Close() }() // only read
			raw, err := io.ReadAll(io.LimitReader(body, MaxManifestBytes+1))
			if err != nil {
				return err
			}
			m, err = ParseManifest("", raw)
			m.Descriptor.Digest = d
			return err
		})
		if err == nil {
			err = r.store.storeManifest(ctx, m)
		}
		if err == nil {
			err = r.store.setMark(ctx, fetched, d)
		}
		if err != nil {
			return Manifest{}, err
		}
		return m, nil
	})
}

func (r Repository) fetchTags(ctx context.Context) ([]string, error) {
	return shared(ctx, r.store, r.tagKey(""), func(ctx context.Context) ([]string, error) {
		tags := []string{}
		err := r.call(ctx, "repository "+r.String(), func(client *remote.Repository) error {
			err := client.Tags(ctx, "", func(page []string) error {
				if tags = append(tags, page...); len(tags) > maxUpstreamTags {
					return fmt.Errorf("the list of tags is %w: the limit is %d", ErrTooLarge, maxUpstreamTags)
				}
				return nil
			})
			if response, ok := errors.AsType[*errcode.ErrorResponse](err); ok && response.StatusCode == http.StatusNotFound {
				return errdef.ErrNotFound
			}
			return err
		})
		slices.Sort(tags)
		return tags, err
	})
}

// fetchReferrers also finds referrers in a registry without that API, under the tag that the specification gives them.
func (r Repository) fetchReferrers(ctx context.Context, subject digest.Digest) ([]ocispec.Descriptor, error) {
	return shared(ctx, r.store, r.referrersDir(subject), func(ctx context.Context) ([]ocispec.Descriptor, error) {
		var found referrers
		err := r.call(ctx, "the referrers of "+r.image(subject.String()), func(client *remote.Repository) error {
			return client.Referrers(ctx, ocispec.Descriptor{Digest: subject}, "", func(page []ocispec.Descriptor) error { return found.add(page...) })
		})
		return found.list, err
	})
}

package hubclient

import (
	"errors"
	"net/http"
	"net/url"
	"strings"

	"oras.land/oras-go/v2/registry"
	"oras.land/oras-go/v2/registry/remote"
	"oras.land/oras-go/v2/registry/remote/errcode"

	"github.com/atollhq/atoll/internal/remedy"
)

// Repository returns a repository of the hub's registry. Its requests have no Timeout, because a layer may take hours.
func (c *Client) Repository(name string) *remote.Repository {
	host := strings.TrimSuffix(strings.TrimPrefix(c.host, "https://"), "/")
	return &remote.Repository{
		Reference: registry.Reference{Registry: host, Repository: name},
		Client: &http.Client{
			Transport: c.http.Transport,
			// The transport would take the user's token along.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

// ExplainRegistry gives an error of a Repository the hub's own text and remedy.
func (c *Client) ExplainRegistry(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return c.unreachable(failed.Err)
	}
	answer, ok := errors.AsType[errcode.Error](err)
	if !ok {
		return err
	}
	if cause, try, found := strings.Cut(answer.Message, ". Try: "); found {
		return remedy.Wrap(errors.New(cause), "%s", try)
	}
	return errors.New(answer.Message)
}

package fetch

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"oras.land/oras-go/v2/registry/remote/auth"

	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Charts in the hub's registry need no Host. The hub reads its own store, and a workstation uses its login at the hub.

// HubCharts is the registry of the hub that a Fetcher runs in. A repository is written as HOST/PATH/CHART.
type HubCharts interface {
	// Hosts reports whether the repository is in the hub's registry.
	Hosts(repository string) bool
	// Authorize refuses a repository that the context's team may not read.
	Authorize(ctx context.Context, repository string) error
	// Open returns the package with a digest, which was pushed under a tag.
	Open(ctx context.Context, repository, tag, digest string) (io.ReadCloser, error)
}

// hubChartName includes the repository. Under the digest alone, a team could read the stored copy of another team's
// chart by pinning that digest at an address of its own.
func hubChartName(pin lockfile.Chart) string {
	return blobName(digestOf([]byte(pin.URL + "@" + pin.Digest)))
}

// chart returns the package that a lock pins.
func (f *Fetcher) chart(ctx context.Context, pin lockfile.Chart) ([]byte, error) {
	repository, isOCI := strings.CutPrefix(pin.URL, ociScheme)
	if !isOCI || f.cfg.HubCharts == nil || !f.cfg.HubCharts.Hosts(repository) {
		return f.remoteChart(ctx, pin)
	}
	data, err := f.hubChart(ctx, repository, pin)
	if err == nil {
		return data, nil
	}
	// A Host for the hub itself may share further repositories with a team.
	host, _, _ := strings.Cut(repository, "/")
	_, configured, lookUpErr := f.lookUp(ctx, host)
	if lookUpErr == nil && configured {
		return f.remoteChart(ctx, pin)
	}
	return nil, err
}

func (f *Fetcher) hubChart(ctx context.Context, repository string, pin lockfile.Chart) ([]byte, error) {
	if err := f.cfg.HubCharts.Authorize(ctx, repository); err != nil {
		return nil, err
	}
	matches := func(data []byte) bool { return digestOf(data) == pin.Digest }
	return f.get(ctx, item{hubChartName(pin), matches, matches, func(ctx context.Context) ([]byte, error) {
		blob, err := f.cfg.HubCharts.Open(ctx, repository, strings.ReplaceAll(pin.Resolved, "+", "_"), pin.Digest)
		if err != nil {
			return nil, err
		}
		defer func() { _ = blob.Close() }() // only read
		data, err := readAtMost(blob, maxChartBytes)
		if err != nil {
			return nil, err
		}
		return data, f.cfg.Unpack.Do(ctx, chartJob{data})
	}})
}

// HubLogin returns a transport with the user's credentials and the hub's CA if host is the user's hub, or else nil.
type HubLogin func(host string) (http.RoundTripper, error)

// WithHubLogin returns a view of a workstation's Fetcher that can read the hub's registry.
func (f *Fetcher) WithHubLogin(login HubLogin) *Fetcher {
	return &Fetcher{cfg: f.cfg, turn: f.turn, hubLogin: login}
}

// hubClient returns nil unless host is the user's hub. A registry login, which may be nil, takes precedence over the
// user's token: a CI job may plan as one user and pull as another.
func (f *Fetcher) hubClient(ctx context.Context, host string, login auth.CredentialFunc) (*http.Client, error) {
	if f.hubLogin == nil {
		return nil, nil
	}
	next, err := f.hubLogin(host)
	if next == nil || err != nil {
		return nil, err
	}
	transport := hubTransport{host: host, next: next}
	if login != nil {
		transport.login, err = login(ctx, host)
	}
	return &http.Client{Transport: transport, CheckRedirect: checkRedirect}, err
}

// hubTransport confines next, which adds the user's token to any request, to the hub's registry.
type hubTransport struct {
	host  string
	login auth.Credential
	next  http.RoundTripper
}

// RoundTrip implements http.RoundTripper, for requests without a body.
func (t hubTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" || r.URL.Host != t.host || !strings.HasPrefix(r.URL.Path, "/v2/") {
		return nil, remedy.Wrap(errors.New("the request was redirected away from the hub's registry"),
			"let the proxy in front of the hub pass /v2/ through")
	}
	try := "log in again with `atoll fleet login`, and check that you may pull this repository: " +
		"a team's are below its name"
	if t.login.Password != "" {
		r = r.Clone(r.Context())
		r.SetBasicAuth(t.login.Username, t.login.Password)
		try = "renew Helm's or Docker's login for " + t.host + ", or remove it to use that of `atoll fleet login`"
	}
	response, err := t.next.RoundTrip(r)
	if err != nil || (response.StatusCode != http.StatusUnauthorized && response.StatusCode != http.StatusForbidden) {
		return response, err
	}
	_ = response.Body.Close() // not read
	return nil, remedy.Wrap(errors.New("the hub answered "+response.Status), "%s", try)
}

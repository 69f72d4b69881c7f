package fetch

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"oras.land/oras-go/v2/registry/remote/auth"

	"github.com/atollhq/atoll/fleet/internal/credhelper"
	"github.com/atollhq/atoll/internal/remedy"
)

// Host holds the settings for one host and port. They never apply to another, whatever a redirect or an index says.
type Host struct {
	Name               string // host, or host:port unless the port is the scheme's default
	Username, Password string
	CredentialHelper   string // gives the login for a registry, in place of Username and Password
	CA                 []byte // PEM; trusted for this host in addition to the system's CAs
	PlainHTTP          bool   // allows http://, and makes it the scheme of an OCI registry
	Images             bool   // the hub caches this registry's images for its sites
	// Identity is a private SSH key in PEM form, and KnownHosts lists the host's public keys.
	Identity, KnownHosts []byte
	// Teams may use these settings besides the platform. AllTeams stands for every team.
	Teams []string
}

// String keeps the credentials out of anything that prints a Host.
func (h Host) String() string { return h.Name }

// Validate checks settings that people wrote.
func (h Host) Validate() error {
	switch {
	case h.Name == "" || strings.ContainsAny(h.Name, "/@* \t\r\n"):
		return errors.New("host must be a name or name:port, without a scheme, a path or a wildcard")
	case h.Username != "" && h.Password == "":
		return errors.New("there is a username but no password")
	case len(h.CA) > 0 && !x509.NewCertPool().AppendCertsFromPEM(h.CA):
		return errors.New("the CA holds no PEM certificate")
	case (len(h.Identity) == 0) != (len(h.KnownHosts) == 0):
		return errors.New("SSH needs both a private key and the known host keys")
	case h.CredentialHelper != "" && h.Password != "":
		return errors.New("there is both a password and a credentialHelper")
	case h.CredentialHelper != "":
		return credhelper.CheckName(h.CredentialHelper)
	}
	return nil
}

// registryLogin returns the host's login for the registry of that name, or nil.
func (h Host) registryLogin(name string) auth.CredentialFunc {
	switch {
	case h.CredentialHelper != "":
		return credhelper.Login(h.CredentialHelper, name)
	case h.Password != "":
		return auth.StaticCredential(name, auth.Credential{Username: h.username(), Password: h.Password})
	}
	return nil
}

// CanonicalHost returns the spelling of host[:port] under which settings are compared.
func CanonicalHost(name string) string {
	name = strings.TrimSuffix(strings.ToLower(name), ":443")
	if name == "docker.io" || name == "index.docker.io" {
		return "registry-1.docker.io"
	}
	return name
}

// host returns the first settings that are configured for a host, or none.
func (f *Fetcher) host(ctx context.Context, name string) (Host, error) {
	host, _, err := f.lookUp(ctx, name)
	return host, err
}

func (f *Fetcher) lookUp(ctx context.Context, name string) (host Host, configured bool, err error) {
	if f.cfg.Offline {
		return Host{}, false, remedy.Wrap(errors.New("it is not in the cache"), "run the command without --fetch=false")
	}
	if f.cfg.Hosts != nil {
		all, err := f.cfg.Hosts(ctx)
		if err != nil {
			return Host{}, false, err
		}
		for _, h := range all {
			if CanonicalHost(h.Name) == CanonicalHost(name) && h.serves(f.teamOf(ctx)) {
				return h, true, nil
			}
		}
	}
	return Host{Name: name}, false, nil
}

// Client returns an HTTP client that follows the package's policy and logs in to configured hosts.
func (f *Fetcher) Client() *http.Client {
	return &http.Client{Transport: &policyTransport{fetcher: f, basicAuth: true}, CheckRedirect: checkRedirect}
}

// policyTransport applies the settings of each request's own host. Credentials are added here, below the client that
// follows redirects, so there is no header that a redirect could carry elsewhere.
type policyTransport struct {
	fetcher    *Fetcher
	basicAuth  bool // false for registries, which ask for a login themselves
	publicOnly bool // hosts that are not configured must have a public address
}

// RoundTrip implements http.RoundTripper.
func (t *policyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	transport, host, err := t.prepare(r)
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // the contract of RoundTrip
		}
		return nil, err
	}
	r = r.Clone(r.Context())
	if t.basicAuth && host.Password != "" {
		r.SetBasicAuth(host.username(), host.Password)
	}
	response, err := transport.RoundTrip(r)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return nil, remedy.Wrap(err, "if %s has a private CA, add the CA for that host %s", r.URL.Host, t.fetcher.cfg.HostsHint)
	}
	return response, err
}

// username is never empty: most servers accept any name with a token.
func (h Host) username() string {
	if h.Username == "" {
		return "atoll"
	}
	return h.Username
}

func (t *policyTransport) prepare(r *http.Request) (*http.Transport, Host, error) {
	host, configured, err := t.fetcher.lookUp(r.Context(), r.URL.Host)
	if err != nil {
		return nil, host, err
	}
	if r.URL.Scheme != "https" && (r.URL.Scheme != "http" || !host.PlainHTTP) {
		return nil, host, remedy.Wrap(fmt.Errorf("%s://%s does not use TLS", r.URL.Scheme, r.URL.Host),
			"use https://, or set plainHTTP for host %s %s", r.URL.Host, t.fetcher.cfg.HostsHint)
	}
	// A transport for each request keeps a private CA with its host, and leaves no idle connection behind.
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true,
		DialContext:         (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
		TLSHandshakeTimeout: 30 * time.Second, ResponseHeaderTimeout: time.Minute,
	}
	if len(host.CA) > 0 {
		roots, err := x509.SystemCertPool()
		if err != nil {
			roots = x509.NewCertPool()
		}
		roots.AppendCertsFromPEM(host.CA)
		transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	if (t.publicOnly || t.fetcher.isAnonymous() || t.fetcher.teamOf(r.Context()) != "") && !configured {
		err = t.fetcher.requirePublic(transport, r)
	}
	return transport, host, err
}

const maxRedirects = 5

// checkRedirect is stricter than net/http, which passes a registry's token on to subdomains and to other ports.
func checkRedirect(r *http.Request, via []*http.Request) error {
	if len(via) > maxRedirects {
		return fmt.Errorf("more than %d redirects", maxRedirects)
	}
	if first := via[0].URL; r.URL.Host != first.Host || r.URL.Scheme != first.Scheme {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			return fmt.Errorf("a %s request was redirected to %s", r.Method, r.URL.Host)
		}
		r.Header.Del("Authorization")
		r.Header.Del("Referer")
	}
	return nil
}

// CheckURL refuses an address that cannot be parsed or that holds a login. The error does not repeat the address.
func CheckURL(address string) error {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return remedy.Wrap(errors.New("the address is not a URL"), "write it as https://host/path")
	}
	if _, hasPassword := u.User.Password(); hasPassword || (u.User != nil && u.Scheme != "ssh") {
		return remedy.Wrap(fmt.Errorf("the address on %s contains a login", u.Host),
			"remove the login from the repository, and configure credentials for the host instead")
	}
	return nil
}

// download returns the body of a successful GET, of at most limit bytes.
func (f *Fetcher) download(ctx context.Context, address string, limit int64) ([]byte, error) {
	if err := CheckURL(address); err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	// Some servers label a .tgz as gzip-encoded, and net/http would then unpack it and change its digest.
	if strings.HasSuffix(request.URL.Path, "gz") {
		request.Header.Set("Accept-Encoding", "identity")
	}
	response, err := f.Client().Do(request)
	if err != nil {
		return nil, withoutURL(err)
	}
	defer func() { _ = response.Body.Close() }() // only read
	if response.StatusCode != http.StatusOK {
		return nil, f.statusError(response.Request.URL.Host, response.StatusCode)
	}
	return readAtMost(response.Body, limit)
}

func readAtMost(r io.Reader, limit int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, fmt.Errorf("the download was interrupted: %w", err)
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("the download is larger than the limit of %d MiB", limit>>20)
	}
	return data, nil
}

// withoutURL drops the address from an error of net/http. After a redirect it may hold a signed token.
func withoutURL(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return wrapped.Err
	}
	return err
}

func (f *Fetcher) statusError(host string, status int) error {
	err := fmt.Errorf("%s answered %d %s", host, status, http.StatusText(status))
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return remedy.Wrap(err, "add or correct the credentials for host %s %s", host, f.cfg.HostsHint)
	case http.StatusNotFound:
		return remedy.Wrap(err, "check the address; if it is private, add credentials for host %s %s", host, f.cfg.HostsHint)
	}
	return err
}

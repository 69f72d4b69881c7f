package fetch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"oras.land/oras-go/v2/registry/remote/auth"

	"github.com/atollhq/atoll/internal/remedy"
)

// tokenCacheAge bounds a token cache, which has an entry for every repository that somebody asked for.
const tokenCacheAge = time.Hour

// helperCacheAge is how long a credential helper's login is used. A 401 renews it earlier, but a registry may also
// answer an expired login with 403.
const helperCacheAge = time.Minute

// Registries makes clients for the hosts whose settings have Images.
//
// The policy is that of charts, with one more rule. A registry may send the hub on to a token service or a CDN, but
// users see what comes back, so such a host must have a public address unless it is configured itself.
type Registries struct {
	fetcher *Fetcher

	mu     sync.Mutex
	logins map[string]cachedLogin // by canonical host
}

type cachedLogin struct {
	credential auth.Credential
	helper     string
	tokens     auth.Cache
	since      time.Time
}

// Registries returns clients that use f's hosts. Keep the result: it caches tokens.
func (f *Fetcher) Registries() *Registries {
	return &Registries{fetcher: f, logins: map[string]cachedLogin{}}
}

// Client returns the client for a registry, or nil if the registry is not listed for images. Under a team's
// context, a registry whose settings do not name the team is not listed, so the team reaches none of its cached tokens.
func (r *Registries) Client(ctx context.Context, name string) (client *auth.Client, plainHTTP bool, err error) {
	host, err := r.fetcher.host(ctx, name)
	if err != nil || !host.Images {
		return nil, false, err
	}
	var credential auth.Credential
	if host.Password != "" {
		credential = auth.Credential{Username: host.username(), Password: host.Password}
	}
	name = CanonicalHost(name)
	r.mu.Lock()
	defer r.mu.Unlock()
	login, ok := r.logins[name]
	maxAge := tokenCacheAge
	if host.CredentialHelper != "" {
		maxAge = helperCacheAge
	}
	if !ok || login.credential != credential || login.helper != host.CredentialHelper || time.Since(login.since) > maxAge {
		login = cachedLogin{credential, host.CredentialHelper, auth.NewCache(), time.Now()}
		r.logins[name] = login
	}
	return &auth.Client{
		Client:     &http.Client{Transport: &policyTransport{fetcher: r.fetcher, publicOnly: true}, CheckRedirect: checkRedirect},
		Credential: host.registryLogin(name), Cache: login.tokens,
		BlockedRealmPrefixes: []netip.Prefix{}, // the transport decides, and knows which hosts are configured
	}, host.PlainHTTP, nil
}

// requirePublic makes a transport refuse addresses that are not public. It checks the address that is dialled, because
// a name can resolve differently each time. Behind a proxy only a literal address can be checked.
func (f *Fetcher) requirePublic(transport *http.Transport, r *http.Request) error {
	refused := remedy.Wrap(fmt.Errorf("it sent the hub on to %s, which is not a configured host and has no public address", r.URL.Host),
		"if that is the registry's token service or storage, configure host %s %s", r.URL.Host, f.cfg.HostsHint)
	if f.isAnonymous() {
		refused = remedy.Wrap(fmt.Errorf("%s is not a configured host and has no public address", r.URL.Host),
			"configure host %s %s", r.URL.Host, f.cfg.HostsHint)
	}
	if team := f.teamOf(r.Context()); team != "" {
		refused = remedy.Wrap(fmt.Errorf("%s is not a configured host of team %s and has no public address", r.URL.Host, team),
			"configure host %s %s", r.URL.Host, f.cfg.HostsHint)
	}
	if addr, err := netip.ParseAddr(r.URL.Hostname()); err == nil && !isPublic(addr) {
		return refused
	}
	if proxy, err := transport.Proxy(r); proxy != nil || err != nil {
		return err
	}
	dialer := &net.Dialer{Timeout: 30 * time.Second, Control: func(_, address string, _ syscall.RawConn) error {
		if to, err := netip.ParseAddrPort(address); err != nil || !isPublic(to.Addr()) {
			return refused
		}
		return nil
	}}
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, network, address)
		if errors.Is(err, refused) { // without the address, which would reveal what an internal name resolves to
			return nil, refused
		}
		return conn, err
	}
	return nil
}

func isPublic(addr netip.Addr) bool {
	addr = addr.Unmap().WithZone("")
	if b := addr.As16(); netip.MustParsePrefix("64:ff9b::/96").Contains(addr) { // NAT64 carries an IPv4 address
		addr = netip.AddrFrom4([4]byte(b[12:]))
	}
	internal := slices.Concat(auth.DefaultBlockedRealmPrefixes(), auth.PrivateRealmPrefixes())
	return addr.IsGlobalUnicast() && !slices.ContainsFunc(internal, func(p netip.Prefix) bool { return p.Contains(addr) })
}

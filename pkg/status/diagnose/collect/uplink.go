package collect

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/internal/pathmtu"
)

const uplinkTimeout = 8 * time.Second

var errNoAnswer = errors.New("no answer in time")

func measureUplink(ctx context.Context, n Node) (diagnose.UplinkFacts, []diagnose.ClockSample) {
	u := diagnose.UplinkFacts{Measured: true, Router: n.Router}
	if hub, err := url.Parse(n.Config.Hub); err == nil && hub.Host != "" {
		u.Hub = hub.Host
		proxy := hubProxy(n, hub)
		if proxy != nil {
			u.Proxy = proxy.Host
		}
		askHub := func(mss pathmtu.MSS) (answer, error) {
			ctx, cancel := context.WithTimeout(ctx, uplinkTimeout)
			defer cancel()
			return ask(ctx, hub.JoinPath("readyz").String(), proxy, mss)
		}
		a, err := askHub(pathmtu.Least)
		u.HTTPStatus, u.Intercepted = a.status, a.webPage || errors.As(err, new(tls.RecordHeaderError))
		if u.Intercepted { // a portal's clock is not the hub's
			return u, nil
		}
		if err == nil {
			_, large := askHub(0)
			u.BlackHole = errors.Is(large, errNoAnswer) && ctx.Err() == nil
		}
		if a.dated {
			return u, []diagnose.ClockSample{{Name: "the hub", Source: diagnose.FromHub, Offset: a.offset}}
		} else if err == nil {
			return u, nil
		}
		var failed *net.OpError
		u.Error, u.Unresolved, u.Refused = err.Error(), a.unresolved, errors.Is(err, syscall.ECONNREFUSED)
		u.ProxyError = errors.As(err, &failed) && failed.Op == "proxyconnect"
	}
	u.RouterDead = n.Router != "" && routerDead(ctx, n.Router)
	return u, nil
}

// hubProxy returns nil for a direct connection.
func hubProxy(n Node, hub *url.URL) *url.URL {
	if fixed, err := url.Parse(n.Config.HubProxy.Reveal()); err == nil && fixed.Host != "" {
		return fixed
	}
	proxy, _ := n.Proxy(&http.Request{URL: hub}) // an unusable proxy is among the node's problems
	return proxy
}

type answer struct {
	status     int
	dated      bool
	offset     time.Duration
	unresolved bool // the request ended in a DNS lookup
	webPage    bool
}

// ask sends a request without credentials, and compares the answer's Date with the local clock.
func ask(ctx context.Context, address string, proxy *url.URL, mss pathmtu.MSS) (answer, error) {
	var resolving atomic.Bool
	request, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) { resolving.Store(true) },
		DNSDone:  func(done httptrace.DNSDoneInfo) { resolving.Store(done.Err != nil) },
	}), http.MethodGet, address, nil)
	if err != nil {
		return answer{}, err
	}
	transport := &http.Transport{
		Proxy: http.ProxyURL(proxy), DisableKeepAlives: true, TLSHandshakeTimeout: 2 * uplinkTimeout,
		DialContext: mss.Dial,
		// With a wrong clock no certificate is valid, and that is the case to find. The answer is only reported.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // see above
	}
	response, err := transport.RoundTrip(request)
	if errors.Is(err, context.DeadlineExceeded) {
		err = errNoAnswer
	}
	if err != nil {
		return answer{unresolved: resolving.Load()}, err
	}
	_ = response.Body.Close()
	date, err := http.ParseTime(response.Header.Get("Date"))
	// Date is rounded down to a second.
	return answer{status: response.StatusCode, webPage: isWebPage(response), dated: err == nil, offset: time.Until(date.Add(time.Second / 2))}, nil
}

// isWebPage recognises a login or block page. A load balancer's error pages have other statuses.
func isWebPage(r *http.Response) bool {
	html := strings.HasPrefix(r.Header.Get("Content-Type"), "text/html")
	return r.StatusCode/100 == 3 || r.StatusCode == http.StatusNetworkAuthenticationRequired ||
		(html && (r.StatusCode == http.StatusOK || r.StatusCode == http.StatusForbidden))
}

// routerDead reports whether the router fails to answer ARP, which no firewall filters.
func routerDead(ctx context.Context, router string) bool {
	if reach(ctx, nil, net.JoinHostPort(router, "53")) != diagnose.Silent {
		return false
	}
	table, _ := os.ReadFile("/proc/net/arp") // unreadable is not dead
	for line := range strings.Lines(string(table)) {
		if fields := strings.Fields(line); len(fields) > 2 && fields[0] == router {
			return fields[2] == "0x0"
		}
	}
	return false
}

// network describes interfaces, routes, neighbours and resolvers.
func network(resolvConf string) string {
	var out strings.Builder
	names := map[int]string{}
	interfaces, err := net.Interfaces()
	out.WriteString("# Interfaces\n")
	for _, i := range interfaces {
		addresses, _ := i.Addrs() // the interface of a pod may be gone already
		names[i.Index] = i.Name
		fmt.Fprintf(&out, "%s mtu %d %s %v\n", i.Name, i.MTU, i.Flags, addresses)
	}
	routes, routeErr := netlink.RouteList(nil, netlink.FAMILY_ALL)
	out.WriteString("\n# Routes\n")
	for _, r := range routes {
		fmt.Fprintf(&out, "%v via %v dev %s metric %d\n", r.Dst, r.Gw, names[r.LinkIndex], r.Priority)
	}
	if err := errors.Join(err, routeErr); err != nil {
		fmt.Fprintln(&out, err)
	}
	out.WriteString("\n")
	section(&out, resolvConf)
	return out.String() + procFiles("net/arp", "net/dev")
}

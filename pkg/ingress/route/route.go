// Package route defines the route table: everything that the ingress proxy needs in order to serve, as plain data.
//
// The Ingress and Gateway API translators produce a Table, and the proxy consumes it. A request is routed in three
// steps: the port selects a Listener, the Host header selects that listener's most specific VirtualHost, and the first
// Rule of that virtual host whose Match holds handles the request. No step falls back to another candidate, and a
// request without a rule gets 404.
//
// The package depends on the standard library and package traffic alone, because the proxy's binary must stay small. The JSON form is
// stored on each node and contains private keys and password hashes.
package route

import (
	"iter"
	"net/netip"
	"time"
)

// Version is the version of the table's JSON form. Optional fields can be added within a version.
const Version = 1

// Table is the whole configuration of one node's proxy. A table without listeners means that no proxy runs.
type Table struct {
	Version   int        `json:"version"` // set by Marshal
	Listeners []Listener `json:"listeners,omitempty"`
	// CipherSuites limits TLS 1.2 on all listeners to these IANA numbers. Without any, Go's defaults apply.
	CipherSuites []uint16 `json:"cipherSuites,omitempty"`
	// TrustedProxies are the peers whose X-Forwarded-For and X-Forwarded-Proto count, on all listeners.
	TrustedProxies []netip.Prefix `json:"trustedProxies,omitempty"`
}

// Rules yields the rules of all listeners and hosts, in place.
func (t Table) Rules() iter.Seq[*Rule] {
	return func(yield func(*Rule) bool) {
		for _, l := range t.Listeners {
			for _, host := range l.Hosts {
				for i := range host.Rules {
					if !yield(&host.Rules[i]) {
						return
					}
				}
			}
		}
	}
}

// Listener is one TCP port of the node. Listeners share nothing, so Gateways are never merged.
type Listener struct {
	// Name identifies the listener in problems and logs, for example "ingress/https" or "gateway/shop/main/80".
	Name string `json:"name"`
	// Address is the local address to bind. The zero value binds all addresses.
	Address netip.Addr `json:"address,omitzero"`
	// Port is the local port, unique in the table.
	Port uint16 `json:"port"`
	// PublicPort is the port that clients connect to, for redirects and X-Forwarded-Port. Zero means Port.
	PublicPort uint16 `json:"publicPort,omitempty"`
	// TLS makes the listener serve HTTPS. Without TLS the listener serves HTTP/1.1 and HTTP/2 with prior knowledge.
	TLS   *TLS          `json:"tls,omitempty"`
	Hosts []VirtualHost `json:"hosts,omitempty"`
	// Users holds lists of password hashes by user name. Rules refer to a list, because many may share a long one.
	Users map[string]map[string]string `json:"users,omitempty"`
	// ClientCAs holds bundles of package clientca, to which rules refer in the same way.
	ClientCAs map[string]string `json:"clientCAs,omitempty"`
	// WantsClientCerts is set if any route asks for client certificates, including a route that cannot be served now.
	WantsClientCerts bool `json:"wantsClientCerts,omitempty"`
}

// Bind returns the local address and port, which identify the listener's socket from one table to the next.
func (l Listener) Bind() netip.AddrPort { return netip.AddrPortFrom(l.Address, l.Port) }

// TLS is how a listener terminates TLS.
type TLS struct {
	// Certificates are selected by SNI: the most specific host pattern wins, and among equals the first certificate that
	// the client supports. Without a match the handshake fails.
	Certificates []Certificate `json:"certificates,omitempty"`
	// StrictSNI answers 421 when the SNI and the Host header select different virtual hosts, as Gateway API asks.
	StrictSNI bool `json:"strictSNI,omitempty"`
}

// Certificate is a certificate chain with its private key.
type Certificate struct {
	Name string `json:"name"` // for problems and logs, for example "shop/till-tls"
	// Hosts are the server names to use the certificate for. AnyHost makes it the default, also for clients without SNI.
	Hosts   []Host `json:"hosts"`
	CertPEM string `json:"certPEM"`
	KeyPEM  string `json:"keyPEM"`
}

// Host is a lower-case host pattern without a port. From the most specific to the least:
//
//	shop.example.com   exactly this name
//	*.example.com      exactly one more label (Ingress)
//	**.example.com     one or more labels (Gateway API's "*.example.com"); a longer suffix is more specific
//	(empty)            any name
type Host string

// AnyHost matches every name.
const AnyHost Host = ""

// VirtualHost holds the rules for one host pattern, which is unique in its listener.
//
// An Ingress host is one virtual host, with the default backend as its last rule. A Gateway listener is also one virtual
// host, which gives listener isolation; the hostnames of its routes go into Match.Host.
type VirtualHost struct {
	Host  Host   `json:"host,omitempty"`
	Rules []Rule `json:"rules,omitempty"` // in order of precedence: the first match wins
}

// Rule is what happens to the requests that satisfy Match. The steps run in the order of the fields.
type Rule struct {
	Name  string `json:"name"` // the source object, as RuleName writes it: "Ingress shop/till"
	Match Match  `json:"match,omitzero"`
	// AccessLog logs each request, whatever its outcome.
	AccessLog bool `json:"accessLog,omitempty"`
	// ClientCert also makes the handshakes of the rule's virtual host ask for a certificate.
	ClientCert *ClientCert `json:"clientCert,omitempty"`

	// AllowSources answers 403 to clients outside these ranges. An empty list allows all clients.
	AllowSources []netip.Prefix `json:"allowSources,omitempty"`
	// DenySources answers 403 to clients inside these ranges, even if AllowSources contains them.
	DenySources []netip.Prefix `json:"denySources,omitempty"`
	CORS        *CORS          `json:"cors,omitempty"`
	// Status, from 400 to 599, is the answer to every request, for example for a rule with an unsupported filter.
	Status   int       `json:"status,omitempty"`
	Redirect *Redirect `json:"redirect,omitempty"`
	Auth     *Auth     `json:"auth,omitempty"`
	Respond  *Response `json:"respond,omitempty"`

	// MaxBodyBytes answers 413 to larger request bodies. Zero means no limit; bodies are streamed, not buffered.
	MaxBodyBytes    int64        `json:"maxBodyBytes,omitempty"`
	RewriteHost     string       `json:"rewriteHost,omitempty"` // empty keeps the client's Host header
	RewritePath     *PathRewrite `json:"rewritePath,omitempty"`
	RequestHeaders  HeaderEdits  `json:"requestHeaders,omitzero"`
	ResponseHeaders HeaderEdits  `json:"responseHeaders,omitzero"` // also applied to Redirect and Respond
	Timeouts        Timeouts     `json:"timeouts,omitzero"`
	Affinity        *Affinity    `json:"affinity,omitempty"`
	// Backends share the requests by weight. Without a backend of positive weight, the answer is 500.
	Backends []Backend `json:"backends,omitempty"`
	Overflow *Overflow `json:"overflow,omitempty"`
}

// Overflow sends the requests beyond a number in flight to another site, if that site can be reached.
type Overflow struct {
	// Ingress is NAMESPACE/NAME. All rules with the same value share one count, across listeners and tables.
	Ingress string `json:"ingress"`
	Above   int    `json:"above"`
	// Backend is derived from a ServiceImport. Its first endpoint is used; without one, all requests stay at the site.
	Backend Backend `json:"backend"`
	// Missing says why Backend has no endpoint.
	Missing string `json:"missing,omitempty"`
}

// OverflowCount says where the requests beyond an Overflow's threshold went since the proxy started.
type OverflowCount struct {
	Ingress     string `json:"ingress"`
	Sent        uint64 `json:"sent"`             // to the other site
	Unavailable uint64 `json:"unavailable"`      // stayed, because the import is missing or cannot connect
	Full        uint64 `json:"full"`             // stayed, because the import has its most requests in flight
	Paused      bool   `json:"paused,omitempty"` // the last attempt to connect has failed
}

// Match is a set of conditions that must all hold. The zero value matches every request.
type Match struct {
	Host    Host         `json:"host,omitempty"`
	Path    PathMatch    `json:"path,omitzero"`
	Method  string       `json:"method,omitempty"`
	Headers []ValueMatch `json:"headers,omitempty"` // names ignore case; repeated headers are joined with commas
	Query   []ValueMatch `json:"query,omitempty"`   // the first value of a repeated parameter counts
}

// PathMatch is compared with the decoded path, after dot segments and repeated slashes are removed.
type PathMatch struct {
	Type  PathType `json:"type,omitempty"` // empty matches every path
	Value string   `json:"value,omitempty"`
}

// PathType is a way to compare paths.
type PathType string

// The ways to compare paths.
const (
	PathExact        PathType = "exact"
	PathPrefix       PathType = "prefix"       // by path element: /a and /a/ both match /a, /a/ and /a/b, but not /ab
	PathStringPrefix PathType = "stringPrefix" // by character: /a also matches /ab
	// PathRegex is RE2, anchored at the start only, as in ingress-nginx. Add "(?i)" to ignore case, and use "(?:...)$" to
	// match the whole path.
	PathRegex PathType = "regex"
)

// ValueMatch requires a header or query parameter to be present and to have a value.
type ValueMatch struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	Regex bool   `json:"regex,omitempty"` // Value is RE2 and must match the whole value
}

// PathRewrite changes the path. The query is kept. Value is written as in a URL, with percent-encoding.
type PathRewrite struct {
	Type  RewriteType `json:"type"`
	Value string      `json:"value"`
}

// RewriteType is a way to change a path.
type RewriteType string

// The ways to change a path.
const (
	RewriteFull   RewriteType = "full"   // Value replaces the path
	RewritePrefix RewriteType = "prefix" // Value, which may be empty, replaces what the rule's prefix or exact path matched
	// RewriteRegex replaces the path by Value, where $1 to $9 are the captures of the rule's PathRegex, as in
	// ingress-nginx's rewrite-target. A capture that does not exist is empty.
	RewriteRegex RewriteType = "regex"
)

// Redirect answers with a Location header. Empty fields keep that part of the request's URL.
type Redirect struct {
	Status int `json:"status"` // 301, 302, 303, 307 or 308
	// URL is the whole Location, used as it is. The fields below are then ignored.
	URL    string `json:"url,omitempty"`
	Scheme string `json:"scheme,omitempty"` // "http" or "https"
	Host   string `json:"host,omitempty"`
	// Port zero means the well-known port of Scheme if that is set, and otherwise the listener's public port. The Location
	// omits port 80 for http and 443 for https.
	Port uint16       `json:"port,omitempty"`
	Path *PathRewrite `json:"path,omitempty"`
}

// Response is a fixed answer with status 200.
type Response struct {
	ContentType string `json:"contentType"`
	Body        string `json:"body"`
}

// HeaderEdits changes headers: first Remove, then Set, then Add.
type HeaderEdits struct {
	Remove []string `json:"remove,omitempty"`
	Set    []Header `json:"set,omitempty"`
	Add    []Header `json:"add,omitempty"`
}

// Header is one HTTP header field.
type Header struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Timeouts bound the exchange with a backend. Zero selects the default, and NoTimeout removes the bound.
type Timeouts struct {
	Connect time.Duration `json:"connect,omitempty"` // for each endpoint that is tried; default 2 s
	Send    time.Duration `json:"send,omitempty"`    // for the backend to accept more of the request body; default 60 s
	// Read is the wait for the response header once the request is sent; default 60 s. If set, Read also bounds each
	// pause in the response body. A WebSocket, and by default a stream, may be idle for as long as both peers are alive.
	Read    time.Duration `json:"read,omitempty"`
	Request time.Duration `json:"request,omitempty"` // for the whole exchange; no bound by default
}

// NoTimeout removes a bound in Timeouts.
const NoTimeout time.Duration = -1

// Affinity keeps a client on one endpoint, by a cookie, for as long as that endpoint is available.
type Affinity struct {
	Cookie string        `json:"cookie"`
	Path   string        `json:"path,omitempty"`   // default "/"
	MaxAge time.Duration `json:"maxAge,omitempty"` // zero makes a session cookie
}

// CORS makes the proxy answer preflight requests and add the CORS headers to responses. "*" in a list allows everything.
type CORS struct {
	AllowOrigins     []string      `json:"allowOrigins,omitempty"` // "https://a.example", "https://*.example:8443" or "*"
	AllowMethods     []string      `json:"allowMethods,omitempty"`
	AllowHeaders     []string      `json:"allowHeaders,omitempty"`
	ExposeHeaders    []string      `json:"exposeHeaders,omitempty"`
	AllowCredentials bool          `json:"allowCredentials,omitempty"`
	MaxAge           time.Duration `json:"maxAge,omitempty"`
}

// Backend is one port of a Service.
type Backend struct {
	Name string `json:"name"` // for logs, for example "shop/till:80"
	// Weight is the backend's share of the rule's requests. A backend of weight zero gets none, so set at least 1.
	Weight uint32 `json:"weight"`
	// Invalid answers this backend's share with 500, for a reference that does not resolve or is not permitted.
	Invalid  bool     `json:"invalid,omitempty"`
	Protocol Protocol `json:"protocol,omitempty"`
	// Endpoints are used in turn. Without endpoints, the answer is 503.
	Endpoints []netip.AddrPort `json:"endpoints,omitempty"`
	// RequestHeaders and ResponseHeaders are applied after those of the rule.
	RequestHeaders  HeaderEdits `json:"requestHeaders,omitzero"`
	ResponseHeaders HeaderEdits `json:"responseHeaders,omitzero"`
}

// Protocol is what a backend speaks.
type Protocol string

// The protocols of backends.
const (
	HTTP1 Protocol = ""    // HTTP/1.1, including WebSocket
	H2C   Protocol = "h2c" // HTTP/2 with prior knowledge, as for gRPC
	// HTTPS negotiates HTTP/2 or HTTP/1.1 over TLS. As in ingress-nginx, the backend's certificate is not verified.
	HTTPS Protocol = "https"
)

// Problem is a part of a table that the proxy cannot serve.
type Problem struct {
	Listener string `json:"listener,omitempty"` // the listener's Name; empty if the whole proxy is affected
	Down     bool   `json:"down,omitempty"`     // nothing is served there, as opposed to one rule or certificate that is invalid
	Message  string `json:"message"`            // the cause
	Remedy   string `json:"remedy,omitempty"`
}

package settings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/atollhq/atoll/internal/remedy"
)

// Trade says what the site needs in order to trade. The kind's schema bounds the values.
type Trade struct {
	// Servers is how many servers the site is meant to have; 0 is the number in the site's token.
	Servers int          `json:"servers,omitempty"`
	Checks  []TradeCheck `json:"checks,omitempty"`
}

// TradeCheck is a request that a till makes to the site's address.
type TradeCheck struct {
	Name           string            `json:"name"`
	Scheme         string            `json:"scheme,omitempty"`
	Host           string            `json:"host,omitempty"`
	Port           int               `json:"port,omitempty"`
	Method         string            `json:"method,omitempty"`
	Path           string            `json:"path"`
	Headers        map[string]string `json:"headers,omitempty"`
	HeadersFrom    *SecretRef        `json:"headersFrom,omitempty"`
	Body           string            `json:"body,omitempty"`
	Status         int               `json:"status,omitempty"`
	Contains       string            `json:"contains,omitempty"`
	TimeoutSeconds int               `json:"timeoutSeconds,omitempty"`

	PeriodAfterChangeSeconds int `json:"periodAfterChangeSeconds,omitempty"`
}

// Headers are the HTTP headers that a Secret holds.
type Headers map[string]string

func (Headers) String() string { return "[redacted]" }

// checks returns the declared checks. t may be nil.
func (t *Trade) checks() []TradeCheck {
	if t == nil {
		return nil
	}
	return t.Checks
}

// URL returns what a valid check requests. The host name is empty if the check names none.
func (c TradeCheck) URL() url.URL {
	u, err := url.ParseRequestURI(c.Path)
	if err != nil {
		u = &url.URL{}
	}
	u.Scheme, u.Host = strings.ToLower(cmp.Or(c.Scheme, "https")), c.Host
	if c.Port != 0 {
		u.Host += fmt.Sprintf(":%d", c.Port)
	}
	return *u
}

// HTTPMethod returns the method, or its default.
func (c TradeCheck) HTTPMethod() string { return strings.ToUpper(cmp.Or(c.Method, http.MethodGet)) }

// Timeout returns how long the check waits for its answer.
func (c TradeCheck) Timeout() time.Duration {
	return time.Duration(cmp.Or(c.TimeoutSeconds, 5)) * time.Second
}

// PeriodAfterChange returns the pause between two attempts while the site judges a release.
func (c TradeCheck) PeriodAfterChange() time.Duration {
	return time.Duration(cmp.Or(c.PeriodAfterChangeSeconds, 1)) * time.Second
}

func (t *Trade) validate(ps *problems) {
	names := map[string]bool{}
	for i, c := range t.checks() {
		add := func(field, text, remedy string) { ps.add(text, remedy, "trade", "checks", i, field) }
		if names[c.Name] {
			add("name", "check "+c.Name+" is listed twice", "give each check a name of its own")
		}
		names[c.Name] = true
		if scheme := c.URL().Scheme; scheme != "http" && scheme != "https" {
			add("scheme", fmt.Sprintf("%q is not a scheme", c.Scheme), "write https or http")
		}
		if c.Host != "" && !validName(c.Host) {
			add("host", fmt.Sprintf("%q is not a DNS name", c.Host),
				"write the name that tills use, like till.shop.example, or leave it out; the request always goes to the site's address")
		}
		// The path is not quoted: its query may hold a credential.
		if _, err := url.ParseRequestURI(c.Path); err != nil || !strings.HasPrefix(c.Path, "/") || strings.ContainsAny(c.Path, " #") {
			add("path", "is not the path of a URL", "write it like /healthz or /price?item=1; scheme, host and port have fields of their own")
		}
		method := c.HTTPMethod()
		if !slices.Contains([]string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}, method) {
			add("method", fmt.Sprintf("%q is not an HTTP method", c.Method), "write GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS")
		}
		if c.Body != "" && (method == http.MethodGet || method == http.MethodHead) {
			add("body", "a "+method+" request has no body", "add method: POST")
		}
		if c.Contains != "" && method == http.MethodHead {
			add("contains", "the answer to HEAD has no body", "use the method GET")
		}
		if err := checkHeaders(c.Headers); err != nil {
			add("headers", err.Error(), remedy.Of(err))
		}
	}
}

// checkHeaders quotes no value.
func checkHeaders(headers map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		switch {
		case !httpguts.ValidHeaderFieldName(name):
			return remedy.Wrap(fmt.Errorf("%q is not the name of a header", name), "write it like Content-Type")
		case strings.EqualFold(name, "Host"):
			return remedy.Wrap(errors.New("the header Host would be ignored"), "use the check's field host")
		case len(headers[name]) > 8<<10 || !httpguts.ValidHeaderFieldValue(headers[name]):
			return remedy.Wrap(fmt.Errorf("the value of %s holds a line break, or is longer than 8 KiB", name),
				"write a Secret's value with `printf %%s`, since echo and editors add a line break")
		}
	}
	return nil
}

func secretHeaders(data map[string][]byte) (Headers, error) {
	if len(data) == 0 || len(data) > 16 {
		return nil, fmt.Errorf("it has %d keys instead of 1 to 16", len(data))
	}
	headers := Headers{}
	for name, value := range data {
		headers[name] = string(value)
	}
	return headers, checkHeaders(headers)
}

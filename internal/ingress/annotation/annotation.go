// Package annotation reads the annotations of an Ingress, and holds the names by which other packages recognise the
// built-in ingress controller.
//
// The controller and the fleet's renderer both call Parse, so a plan warns of exactly what a site would not honour. The
// package depends on the standard library alone.
package annotation

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Options are the annotations of one Ingress. The zero value means that there are none.
type Options struct {
	Regex         bool   // paths other than Exact ones are regular expressions that ignore case
	PathMatcher   string // Traefik's matcher for ImplementationSpecific paths: "Path", "PathPrefix" or "PathRegexp"
	Priority      int    // rules with a higher priority are tried first
	Aliases       []string
	NoHTTP        bool
	NoHTTPS       bool
	AllowSources  []netip.Prefix
	DenySources   []netip.Prefix
	SSLRedirect   *bool // nil leaves the choice to the class
	ForceRedirect bool
	AppRoot       string
	Permanent     Redirect
	Temporal      Redirect

	RewriteTarget   string
	ForwardedPrefix string
	UpstreamHost    string
	BackendProtocol string // "HTTP", "HTTPS", "GRPC", "GRPCS", or "" to follow the Service
	MaxBodyBytes    int64
	ConnectTimeout  time.Duration
	SendTimeout     time.Duration
	ReadTimeout     time.Duration
	CORS            CORS
	Affinity        Affinity

	// Canary marks an Ingress that repeats another one's paths in order to take a share of the requests.
	Canary bool
}

// Redirect sends clients to another URL. An empty URL means no redirect.
type Redirect struct {
	URL     string
	KeepURI bool // the request's path and query are appended to URL, which has none
	Status  int  // zero selects the default
}

// CORS holds ingress-nginx's cors-* annotations. Empty fields select its defaults.
type CORS struct {
	Enabled       bool
	Origins       []string
	Methods       []string
	Headers       []string
	ExposeHeaders []string
	Credentials   *bool
	MaxAge        time.Duration
}

// Affinity holds ingress-nginx's cookie affinity.
type Affinity struct {
	Enabled bool
	Cookie  string
	Path    string
	MaxAge  time.Duration
}

// Finding is an annotation that is not honoured.
type Finding struct {
	Key    string
	Text   string // what is wrong, as a predicate of the key
	Remedy string
	// Blocks is set if serving the Ingress without the annotation could expose or misroute requests.
	Blocks bool
}

// Message is the finding without its remedy.
func (f Finding) Message() string {
	if f.Blocks {
		return fmt.Sprintf("annotation %s %s, so the Ingress is not served", f.Key, f.Text)
	}
	return fmt.Sprintf("annotation %s %s and has no effect", f.Key, f.Text)
}

// maxValueBytes bounds a value that is parsed. It leaves room for about 400 source ranges.
const maxValueBytes = 8192

// Parse reads the annotations that are meant for an ingress controller and ignores all others. The findings are sorted by key.
func Parse(annotations map[string]string) (Options, []Finding) {
	var options Options
	var findings []Finding
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		value := strings.TrimSpace(annotations[key])
		if !forController(key) {
			continue
		}
		known, ok := lookup(key)
		if !ok {
			if f, matters := unsupported(key, value); matters {
				findings = append(findings, f)
			}
			continue
		}
		err := fmt.Errorf("at most %d bytes", maxValueBytes)
		if len(value) <= maxValueBytes {
			err = known.set(&options, value)
		}
		if err != nil {
			findings = append(findings, Finding{key, fmt.Sprintf("has the unusable value %.60q", value), "use " + err.Error(), known.essential})
		}
	}
	options.Canary = isTrue(annotations[nginx+"canary"])
	return options, findings
}

// Supported lists the keys that Parse honours.
func Supported() (keys []string) {
	for _, e := range table() {
		keys = append(keys, e.key)
	}
	return keys
}

func lookup(key string) (entry, bool) {
	entries := table()
	if i := slices.IndexFunc(entries, func(e entry) bool { return e.key == key }); i >= 0 {
		return entries[i], true
	}
	return entry{}, false
}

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
	Priority      int    // rules with a higher priority are tried first; zero stands for the length of the rule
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
	Auth          Auth
	ClientCert    ClientCert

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
	AccessLog       bool
	Overflow        Overflow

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

// Finding is an annotation that is not honoured, or only in spite of its spelling.
type Finding struct {
	Key    string // as written
	Text   string // what is wrong, as a predicate of the key
	Remedy string
	// Blocks is set if serving the Ingress without the annotation could expose or misroute requests.
	Blocks bool
	// Honoured is set if the annotation has its effect.
	Honoured bool
	// BadValue is set if the key is right and the value cannot be read.
	BadValue bool
}

// Message is the finding without its remedy.
func (f Finding) Message() string {
	if f.Honoured {
		return fmt.Sprintf("annotation %s %s", f.Key, f.Text)
	}
	if f.Blocks {
		return fmt.Sprintf("annotation %s %s, so the Ingress is not served", f.Key, f.Text)
	}
	return fmt.Sprintf("annotation %s %s and has no effect", f.Key, f.Text)
}

// maxValueBytes bounds a value that is parsed. It leaves room for about 400 source ranges.
const maxValueBytes = 8192

// Parse reads the annotations that are meant for an ingress controller and ignores all others. Keys ignore case.
func Parse(annotations map[string]string) (Options, []Finding) {
	var options Options
	var findings []Finding
	groups := spellings(annotations)
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		first := strings.TrimSpace(annotations[groups[key][0]])
		for _, written := range groups[key] {
			if f, found := options.read(written, strings.TrimSpace(annotations[written]), first); found {
				f.Key = written
				findings = append(findings, f)
			}
		}
		options.Canary = options.Canary || (key == nginx+"canary" && isTrue(first))
	}
	findings = append(findings, options.settleOverflow(groups)...)
	findings = append(findings, options.ClientCert.incomplete(groups)...)
	return options, append(findings, incompleteAuth(annotations, groups)...)
}

// read stores one annotation. first is the value under the key's preferred spelling.
func (o *Options) read(written, value, first string) (f Finding, found bool) {
	key := strings.ToLower(written)
	known, ok := lookup(key)
	if !ok {
		return unsupported(key, value)
	}
	if value != first {
		return Finding{Text: "contradicts the same key in another letter case", Remedy: "keep only " + key, Blocks: known.essential}, true
	}
	err := fmt.Errorf("at most %d bytes", maxValueBytes)
	if len(value) <= maxValueBytes {
		err = known.set(o, value)
	}
	if err != nil {
		return Finding{Text: fmt.Sprintf("has the unusable value %.60q", value), Remedy: "use " + err.Error(), Blocks: known.essential, BadValue: true}, true
	}
	return Finding{Text: "is honoured, but earlier releases ignore it because of its capital letters", Remedy: "write " + key, Honoured: true}, written != key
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

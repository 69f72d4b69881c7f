package parent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	pathWhy      = "/v1/fleet/why"
	recheckEvery = 3 * time.Second
)

// siteRead returns the site of a request that shows nothing but that site, or "". A role at that site is enough to
// have such a request relayed.
func (p *Parent) siteRead(method, path string, query url.Values) string {
	// The API server serves Site objects, so they have no row.
	site, isObject := strings.CutPrefix(path, "/apis/"+api.InventoryVersion.String()+"/sites/")
	if isObject && method == http.MethodGet && !strings.Contains(site, "/") {
		return site
	}
	return p.cfg.Routes().RelayedSite(method, path, query)
}

// Front takes the requests about a region's site from next, which would find no such site or do nothing. It relays
// kubectl and reads, and refuses the others with the region's name.
func (p *Parent) Front(next http.Handler) http.Handler {
	relayed := p.cfg.ToLeader(http.HandlerFunc(p.serveMirror))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, rule := p.cfg.Routes().SiteOf(r)
		if site := p.mirrorNamed(name); site != nil && rule != route.AtParent {
			// Any other user gets the answer for a site that does not exist.
			if who, err := p.cfg.Gate.User(r); err == nil && p.cfg.Gate.Scope(who).Allows(access.View, site.Labels) {
				relayed.ServeHTTP(w, r)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// mirrorNamed returns nil unless the site is a region's.
func (p *Parent) mirrorNamed(name string) *api.Site {
	if name == "" {
		return nil
	}
	if site, ok := p.cfg.Sites.Remembered(name); ok && sites.RegionOf(site) != "" {
		return site
	}
	return nil
}

func (p *Parent) serveMirror(w http.ResponseWriter, r *http.Request) {
	name, rule := p.cfg.Routes().SiteOf(r)
	site, l := p.mirrorNamed(name), p.currentLink()
	switch {
	case site == nil || l == nil:
		httpjson.WriteProblem(w, http.StatusServiceUnavailable, errStarting)
	case rule == route.Reach:
		l.reach.ServeHTTP(w, r)
	case p.siteRead(r.Method, r.URL.Path, r.URL.Query()) == "":
		httpjson.WriteProblem(w, http.StatusConflict, sites.RefuseMirror(site))
	case r.URL.Path == pathWhy:
		p.serveWhy(w, r, site)
	default:
		p.relay(w, r, sites.RegionOf(site), "")
	}
}

func (p *Parent) serveRelay(w http.ResponseWriter, r *http.Request) {
	p.relay(w, r, r.PathValue("region"), regionapi.Path+"/"+r.PathValue("region"))
}

// rights are the roles with which a user's request goes to a region, where they hold at all sites.
type rights struct{ grant, clusterRole access.Role }

func (p *Parent) rightsOf(ctx context.Context, who user.Info, region, readSite string) rights {
	scope := p.cfg.Gate.Scope(who)
	role := access.None
	for one, verb := range map[access.Role]string{access.Viewer: access.View, access.Operator: access.Operate, access.Admin: access.Administer} {
		if scope.Everywhere(verb) {
			role = max(role, one)
		}
	}
	may := func(resource string) bool { return p.cfg.Gate.May(ctx, who, "create", resource, "") == nil }
	switch site := p.mirrorNamed(readSite); {
	case !scope.Bounded():
		return rights{clusterRole: role}
	case role == access.None && site != nil && sites.RegionOf(site) == region && scope.Allows(access.View, site.Labels):
		return rights{grant: access.Viewer}
	case role == access.Admin && may("usertokens"):
		return rights{role, access.Admin}
	case role >= access.Operator && may("enroltokens"):
		return rights{role, access.Operator}
	}
	return rights{grant: role}
}

func (r rights) write(header http.Header, user string) http.Header {
	regionapi.DropIdentity(header)
	header.Set(regionapi.HeaderUser, url.QueryEscape(user))
	header.Set(regionapi.HeaderGrant, r.grant.String())
	header.Set(regionapi.HeaderClusterRole, r.clusterRole.String())
	return header
}

// relay sends a request to a region as its caller, with prefix cut from its path.
func (p *Parent) relay(w http.ResponseWriter, r *http.Request, region, prefix string) {
	who, err := p.cfg.Gate.Authenticate(r)
	if err != nil {
		route.WriteError(w, err)
		return
	}
	path := strings.TrimPrefix(r.URL.Path, prefix)
	site := p.siteRead(r.Method, path, r.URL.Query())
	has, l := p.rightsOf(r.Context(), who, region, site), p.currentLink()
	switch {
	case has == rights{}:
		refuse(w, path, http.StatusForbidden, remedy.Wrap(fmt.Errorf("%s has no role at all sites, which a request to a region needs", who.GetName()),
			"log in at the region's own hub, or ask an administrator"))
		return
	case r.Header.Get("Impersonate-User") != "": // to drop it would be to act with more rights than the caller meant to use
		refuse(w, path, http.StatusForbidden, errors.New("nobody acts as somebody else in a region: leave out --as"))
		return
	case l == nil || p.find(region) == nil:
		status := http.StatusNotFound
		if strings.HasPrefix(path, "/api") { // its clients show the text of a 403, and would take a 404 for a missing object
			status = http.StatusForbidden
		}
		refuse(w, path, status, errNoRegion(region))
		return
	}
	if (r.Method != http.MethodGet && r.Method != http.MethodHead) || r.Header.Get("Upgrade") != "" {
		p.cfg.Audit("region.request", who.GetName(), "region", region, "verb", r.Method, "path", path)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	wg.Go(func() { // a watch or a shell must not outlive the grant
		for range loop.Every(ctx, recheckEvery) {
			if p.rightsOf(ctx, who, region, site) != has {
				cancel()
			}
		}
	})
	_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/1 only needs it
	hideSecrets := site != "" && p.cfg.Gate.May(ctx, who, "get", "sources/git", objects.DefaultSource) != nil
	proxy := httputil.ReverseProxy{
		Transport: l.channel.Client().Transport, FlushInterval: -1, ErrorLog: slog.NewLogLogger(p.cfg.Log.Handler(), slog.LevelDebug),
		Rewrite: func(p *httputil.ProxyRequest) {
			toRegion(p.Out, region, prefix, "")
			has.write(p.Out.Header, who.GetName())
			if hideSecrets {
				p.Out.Header.Set(hubapi.HeaderHideSecrets, "true")
			}
		},
		// The dashboard has the same origin, and a region is another authority.
		ModifyResponse: func(answer *http.Response) error {
			answer.Header.Del("Set-Cookie")
			answer.Header.Set("Content-Security-Policy", "sandbox; default-src 'none'")
			answer.Header.Set("X-Content-Type-Options", "nosniff")
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			refuse(w, path, http.StatusBadGateway, unreachable(region, err))
		},
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
}

// refuse answers a request for the Kubernetes API in plain text, which its clients show.
func refuse(w http.ResponseWriter, path string, status int, err error) {
	if strings.HasPrefix(path, "/api") {
		http.Error(w, err.Error(), status)
	} else {
		httpjson.WriteProblem(w, status, err)
	}
}

// toRegion addresses a request to a region's relay, and replaces the beginning of its path.
func toRegion(r *http.Request, region, cut, put string) {
	u := r.URL
	u.Scheme, u.Host, r.Host = "http", region, region
	if u.Path = regionapi.PathRelay + put + strings.TrimPrefix(u.Path, cut); u.RawPath != "" {
		u.RawPath = regionapi.PathRelay + put + strings.TrimPrefix(u.RawPath, cut)
	}
}

// newReach serves kubectl for the regions' sites, with the checks and the audit log of the hub's own sites.
func (p *Parent) newReach(regions http.RoundTripper) *reach.Hub {
	return reach.NewHub(reach.HubConfig{
		Who: p.cfg.Gate.User, Still: p.cfg.StillValid, Rules: p.cfg.Gate.Rules(), Record: p.cfg.Audit, Log: p.cfg.Log,
		Sites: reachTransport{p, regions},
		Labels: func(name string) (labels.Set, bool) {
			if site := p.mirrorNamed(name); site != nil {
				return site.Labels, true
			}
			return nil, false
		},
		Away: func(name string) string {
			if site := p.mirrorNamed(name); site != nil {
				return "its " + cutOff(sites.RegionOf(site))
			}
			return "it is not known"
		},
	})
}

// reachTransport sends a request that package reach has made for a site to the site's region.
type reachTransport struct {
	parent  *Parent
	regions http.RoundTripper
}

func (t reachTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	site := t.parent.mirrorNamed(r.URL.Hostname())
	name, err := url.QueryUnescape(r.Header.Get(wire.HeaderReachUser))
	if site == nil || err != nil {
		return nil, errors.Join(channel.ErrOffline, err)
	}
	role, _ := access.ParseRole(r.Header.Get(wire.HeaderReachRole))
	r = r.Clone(r.Context())
	toRegion(r, sites.RegionOf(site), wire.PathReach, reach.URL("", site.Name))
	rights{grant: role}.write(r.Header, name)
	return t.regions.RoundTrip(r)
}

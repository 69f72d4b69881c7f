// Package route is the table of the hub's HTTP routes outside the Kubernetes API server.
//
// Each feature returns its routes as rows. Authorization, forwarding to the leader, the dashboard's session, relaying
// to regions, the HTTP reference and the OpenAPI description all follow from the rows. A handler still filters its own
// results by the user's grants.
package route

import (
	"errors"
	"net/http"
	"slices"
	"strings"
)

// Route is one row of the table.
type Route struct {
	// Pattern has the syntax of http.ServeMux. Write a constant: tests/compat looks for each released pattern.
	Pattern string
	// Name is the OpenAPI operation ID, and so a function's name in users' generated clients. It must not change after
	// a release. A route of another protocol, or one for atoll's own programs, has none.
	Name    string
	Summary string
	Query   []Param
	// Request is a value of the type of the JSON body that the handler reads.
	Request any

	Caller Caller
	Scope  Scope
	// Leader makes the other replicas forward the request.
	Leader bool
	// Session accepts the dashboard's cookie in place of a token.
	Session bool
	Region  Region
	// Disabled leaves the route unmounted, because the hub's settings turn its feature off.
	Disabled bool

	Handler Handler
	// Outer wraps the route on the replica that receives the request, before any forwarding.
	Outer func(http.Handler) http.Handler
}

// Param is a query parameter.
type Param struct {
	Name, Summary string
	// Type is "integer", "boolean", or empty for a string.
	Type               string
	Required, Repeated bool
	// Private changes the response's type for one of atoll's own clients, so the OpenAPI description omits it.
	Private bool
	// AllSites widens a request beyond the site that it names, so a role at that site does not get it relayed.
	AllSites bool
}

// Scope states what a route does for a user whose grants cover only some sites. The table does not enforce the scope;
// the tests of package hub compare it with the answers of a running hub.
type Scope string

// The scopes.
const (
	Siteless  Scope = "no sites"   // has nothing about sites
	Catalogue Scope = "catalogue"  // shows the fleet's apps, releases and rollouts, but no site and no manifest
	Filtered  Scope = "filtered"   // shows or affects only the user's sites
	PerSite   Scope = "per site"   // answers for another site exactly as for one that does not exist
	Refused   Scope = "refused"    // whatever RBAC says
	NeedsRole Scope = "needs role" // is refused unless a ClusterRole allows it, and then shows no other site
	OpensAll  Scope = "opens all"  // is refused unless a ClusterRole allows it, and then shows all sites
)

// Region says what a parent hub does with a request about a site of one of its regions. The site's name is the
// pattern's {site}, or else the segment after a pattern that ends in a slash, or else the query parameter "site".
type Region int

// The zero Region is for routes that are not about one site.
const (
	// AtParent leaves the request to the parent's own handler.
	AtParent Region = iota + 1
	// Relay sends the request to the region. A viewer of that one site arrives there as a viewer of all sites, so the
	// route must show nothing but the named site.
	Relay
	// Reach sends the request through the region to the site's Kubernetes API.
	Reach
	// AtRegion refuses the request with the region's name.
	AtRegion
)

// Group is the routes of one topic, and a section of the reference.
type Group struct {
	Title  string
	Routes []Route
}

// Method returns the pattern's method, or "" if the route takes every method.
func (r *Route) Method() string {
	method, _, _ := strings.Cut(r.Pattern, "/")
	return strings.TrimSpace(method)
}

// Path returns the pattern without its method.
func (r *Route) Path() string { return strings.TrimPrefix(r.Pattern, r.Method()+" ") }

func (r *Route) siteInPath() bool { return strings.Contains(r.Pattern, "{site}") }
func (r *Route) isSubtree() bool  { return strings.HasSuffix(r.Pattern, "/") }

// site returns the site that a request names. A ServeMux must have matched the request with the route's pattern.
func (r *Route) site(request *http.Request) string {
	switch {
	case r.Region == 0:
		return ""
	case r.siteInPath():
		return request.PathValue("site")
	case r.isSubtree():
		site, _, _ := strings.Cut(strings.TrimPrefix(request.URL.Path, r.Path()), "/")
		return site
	}
	return request.URL.Query().Get("site")
}

// check refuses a row that leaves a decision open, so that no policy is a default by oversight.
func (r *Route) check() error {
	siteInQuery := slices.ContainsFunc(r.Query, func(p Param) bool { return p.Name == "site" })
	switch {
	case r.Pattern == "" || r.Summary == "" || r.Handler.serve == nil:
		return errors.New("set Pattern, Summary and Handler")
	case r.Caller.Rule == "" && r.Caller.Permission == nil:
		return errors.New("set Caller")
	case r.Caller.User && r.Scope == "":
		return errors.New("a route for users needs a Scope")
	case r.Caller.User && r.siteInPath() && r.Region == 0:
		return errors.New("a route about one site needs a Region")
	case !r.Caller.User && (r.Session || r.Region != 0):
		return errors.New("only a route for users has a Session or a Region")
	case r.Region != 0 && !r.siteInPath() && !r.isSubtree() && !siteInQuery:
		return errors.New("a Region needs a site in the path or the query")
	case r.Caller.Permission != nil && r.Caller.Permission.SiteVerb != "" && !r.siteInPath():
		return errors.New("AtSite needs {site} in the pattern")
	case r.Name != "" && (r.Method() == "" || r.isSubtree() || len(r.Handler.Responses) == 0):
		return errors.New("a route with a Name needs one method, one path and a handler that declares its response")
	}
	return nil
}

package route

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"
)

// Gate authenticates a request and checks a permission; auth.Gate.Admit is one.
type Gate func(r *http.Request, p Permission) (user.Info, error)

// Config is what a Table needs to enforce its rows.
type Config struct {
	Gate     Gate
	ToLeader func(http.Handler) http.Handler
}

// Table serves routes, and looks up their policy.
type Table struct {
	groups []Group
	mux    *http.ServeMux
	index  *http.ServeMux // the same patterns, with handlers that only fill in a probe
}

// Mount builds a table. Like http.ServeMux with a bad pattern, it panics for an incomplete row: rows are source code,
// so every test that starts a hub finds the mistake.
func Mount(cfg Config, groups ...Group) *Table {
	t := &Table{groups: groups, mux: http.NewServeMux(), index: http.NewServeMux()}
	for _, group := range groups {
		for _, row := range group.Routes {
			if err := row.check(); err != nil {
				panic(fmt.Sprintf("route %q: %v", row.Pattern, err))
			}
			if row.Disabled {
				continue
			}
			t.mux.Handle(row.Pattern, cfg.handler(&row))
			t.index.HandleFunc(row.Pattern, func(w http.ResponseWriter, r *http.Request) {
				if p, ok := w.(*probe); ok {
					p.row, p.site = row, row.site(r)
				}
			})
		}
	}
	return t
}

func (cfg Config) handler(row *Route) http.Handler {
	var h http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who, err := row.Caller.admit(r, cfg.Gate)
		if err != nil {
			WriteError(w, err)
			return
		}
		row.Handler.serve(w, r, who)
	})
	if row.Leader {
		h = cfg.ToLeader(h)
	}
	if row.Outer != nil {
		h = row.Outer(h)
	}
	return h
}

// Groups returns all rows, disabled ones too. Callers must not change them.
func (t *Table) Groups() []Group { return t.groups }

// ServeHTTP implements http.Handler.
func (t *Table) ServeHTTP(w http.ResponseWriter, r *http.Request) { t.mux.ServeHTTP(w, r) }

// Before returns a handler that serves the table's routes, and leaves every other request to next.
func (t *Table) Before(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := t.mux.Handler(r); pattern != "" {
			t.mux.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// TakesSession reports whether a request's route accepts the dashboard's session.
func (t *Table) TakesSession(r *http.Request) bool { return t.find(r.Method, r.URL).row.Session }

// SiteOf returns the site that a request is about, or "", and what a parent does if that site is a region's.
func (t *Table) SiteOf(r *http.Request) (string, Region) {
	found := t.find(r.Method, r.URL)
	return found.site, found.row.Region
}

// RelayedSite returns the site at which a viewer's role is enough to have a request relayed, or "". path is unescaped,
// so that an escaped slash cannot hide another path in a wildcard.
func (t *Table) RelayedSite(method, path string, query url.Values) string {
	found := t.find(method, &url.URL{Path: path, RawQuery: query.Encode()})
	widened := slices.ContainsFunc(found.row.Query, func(p Param) bool { return p.AllSites && query.Has(p.Name) })
	if found.row.Region != Relay || found.row.Method() != method || widened {
		return ""
	}
	return found.site
}

// find returns a zero row for a request that the table would redirect or refuse.
func (t *Table) find(method string, u *url.URL) *probe {
	p := &probe{}
	t.index.ServeHTTP(p, &http.Request{Method: method, URL: u})
	return p
}

// probe is a ResponseWriter that takes the result of a lookup. A ServeMux yields path values only by serving.
type probe struct {
	row  Route
	site string
}

// Header implements http.ResponseWriter.
func (*probe) Header() http.Header { return http.Header{} }

// Write implements http.ResponseWriter.
func (*probe) Write(b []byte) (int, error) { return len(b), nil }

// WriteHeader implements http.ResponseWriter.
func (*probe) WriteHeader(int) {}

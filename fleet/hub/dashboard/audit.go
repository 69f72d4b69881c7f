package dashboard

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/hubapi/auditapi"
)

const (
	auditPageSize  = 100
	maxSearchBytes = 200
)

// Trail is the hub's audit trail.
type Trail interface {
	Search(ctx context.Context, q auditapi.Query) (auditapi.Page, error)
}

// auditPage is the answer of /ui/api/audit. Only the first page about a site has origins.
type auditPage struct {
	auditapi.Page
	Origins []origin `json:"origins,omitempty"`
}

func (d *Dashboard) audit(w http.ResponseWriter, r viewing) {
	query := r.URL.Query()
	site, text, before := query.Get("site"), strings.TrimSpace(query.Get("q")), query.Get("before")
	var err error
	switch {
	case d.cfg.Trail == nil:
		err = ErrNotFound
	case len(text) > maxSearchBytes || len(before) > maxSearchBytes:
		err = refusal{errors.New("the search is longer than 200 bytes")}
	case site != "":
		err = d.visible(r, site)
	}
	q := auditapi.Query{Before: before, Text: text, Limit: auditPageSize, Keep: func(e *auditapi.Event) bool {
		// In this order, so that a search cannot reveal a fact that is hidden.
		return d.reveal(r.viewer, e) && (site == "" || e.Facts["site"] == site) && mentions(e, text)
	}}
	if site != "" {
		q.Text = site
	}
	var page auditPage
	if err == nil {
		page.Page, err = d.cfg.Trail.Search(r.Context(), q)
	}
	if err == nil && site != "" && before == "" {
		page.Origins, err = d.origins(r.Context(), r.viewer, site)
	}
	if err != nil {
		d.fail(w, err)
		return
	}
	answer(w, r.Request, page)
}

// reveal reports whether a viewer may see an event, and removes the facts that could name other sites. A kind of event
// that is not listed here is for administrators of all sites.
func (d *Dashboard) reveal(v *Viewer, e *auditapi.Event) bool {
	family, _, _ := strings.Cut(e.Event, ".")
	switch {
	case v.Audits || family == "audit":
		return true
	case v.Sees == nil:
		return slices.Contains([]string{"release", "rollout", "site", "push", "image"}, family)
	case family == "site":
		labels, known := d.cfg.Fleet.labelsOf(e.Facts["site"])
		if !known || !v.sees(labels) {
			return false
		}
	case family != "release" && family != "rollout":
		return false
	}
	harmless := []string{"site", "release", "rollout", "commit", "promote", "hold", "undo", "override", "change", "phase", "as"}
	maps.DeleteFunc(e.Facts, func(name, _ string) bool {
		// The hub's own reasons name the sites that failed.
		return !slices.Contains(harmless, name) && (name != "reason" || e.User == "")
	})
	if strings.HasPrefix(e.User, "system:site:") && e.User != "system:site:"+e.Facts["site"] { // the other end of a failover
		e.User = ""
	}
	return true
}

func mentions(e *auditapi.Event, text string) bool {
	text = strings.ToLower(text)
	return slices.ContainsFunc(slices.AppendSeq([]string{e.Event, e.User}, maps.Values(e.Facts)), func(field string) bool {
		return strings.Contains(strings.ToLower(field), text)
	})
}

package region

import (
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/alert"
)

// Status describes the connection to the parent. It returns nil if r is nil, as on a hub without a parent.
func (r *Region) Status() *regionapi.Parent {
	if r == nil {
		return nil
	}
	st := &regionapi.Parent{URL: r.cfg.ParentURL, Region: r.cfg.Token.Region}
	if problem, try := r.link.Problem(); problem != "" {
		st.Problem, st.Remedy = wire.OneLine(problem), wire.OneLine(try)
	}
	return st
}

// AppendLost appends a finding while the region is cut off. The parent has its own alert, unless the parent is what
// has failed. r may be nil.
func (r *Region) AppendLost(found []alert.Finding) []alert.Finding {
	st := r.Status()
	if st == nil || st.Problem == "" {
		return found
	}
	try := "Check the parent and the link to it. This hub serves its sites meanwhile, but gets no releases."
	if st.Remedy != "" {
		try = st.Remedy
	}
	return append(found, alert.Finding{
		Key: alert.Key{Type: alertapi.RegionLost, Subject: st.Region}, Cause: st.Region, Delay: time.Minute,
		Text: "this hub does not reach its parent " + st.URL + ": " + st.Problem, Remedy: try, Labels: map[string]string{regionapi.Label: st.Region},
	})
}

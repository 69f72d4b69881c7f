package sitehistory

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/availability"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

// sitesAtOnce bounds the verdicts in memory, and a region's answer.
const sitesAtOnce = 100

// fill adds the selected sites to a report. The sites of a region that does not answer count as unknown.
func (s *Service) fill(ctx context.Context, report *availability.Report, selected func(name string, of labels.Set) bool) error {
	all, _ := s.cfg.Sites.AllRemembered()
	byRegion := map[string][]*api.Site{}
	for _, site := range all {
		if site.Status.EnrolledAt != nil && selected(site.Name, site.Labels) {
			byRegion[sites.RegionOf(site)] = append(byRegion[sites.RegionOf(site)], site)
		}
	}
	for _, region := range slices.Sorted(maps.Keys(byRegion)) {
		var failed error
		for some := range slices.Chunk(byRegion[region], sitesAtOnce) {
			var verdicts map[string][]wire.Event
			if failed == nil {
				verdicts, failed = s.verdicts(ctx, region, some, report.From)
			}
			if failed != nil && region == "" {
				return failed
			}
			for _, site := range some {
				report.Add(inputOf(site, verdicts[site.Name], time.Now()))
			}
		}
		if failed != nil {
			report.Warnings = append(report.Warnings, "the sites of region "+region+" count as unknown: "+failed.Error())
		}
	}
	report.Finish()
	return nil
}

func (s *Service) verdicts(ctx context.Context, region string, of []*api.Site, from time.Time) (map[string][]wire.Event, error) {
	names := make([]string, len(of))
	for i, site := range of {
		names[i] = site.Name
	}
	if region == "" {
		return s.cfg.Sites.Verdicts(ctx, names, from)
	}
	var verdicts map[string][]wire.Event
	query := url.Values{"site": names, "from": {from.Format(time.RFC3339)}}
	if err := s.cfg.AskRegion(ctx, region, pathVerdicts+"?"+query.Encode(), &verdicts); err != nil {
		return nil, err
	}
	return verdicts, nil
}

func inputOf(site *api.Site, verdicts []wire.Event, now time.Time) availability.Site {
	st := &site.Status
	in := availability.Site{Name: site.Name, Labels: site.Labels, From: st.EnrolledAt.Time, Verdicts: verdicts}
	if len(verdicts) > 0 && verdicts[0].Time.Before(in.From) { // a restored site has enrolled again
		in.From = verdicts[0].Time
	}
	if st.Phase == api.PhaseRevoked && st.Since != nil {
		in.Until = st.Since.Time
	}
	// No write marks the moment at which a server without a leader falls silent.
	if t := st.Trade; st.Phase == api.PhaseAway && t != nil && t.Server != "" && t.HeardAt != nil && !st.Verdict(now).Current() {
		in.Verdicts = append(verdicts, wire.Event{Time: t.HeardAt.Add(api.ServerVerdictLasts), State: wire.TradeUnknown, Subject: timeline.CauseOffline})
	}
	return in
}

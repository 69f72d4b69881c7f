package check

import "github.com/atollhq/atoll/fleet/render/rulecheck"

// warnOfSelectors finds groups, targets, overlays and waves that apply to no site. A fleet without sites gets no
// warning: its sites have yet to enrol, or only the hub knows them.
func (c *Commit) warnOfSelectors() {
	if len(c.Sites) == 0 || len(c.Fleet.Selectors) == 0 {
		return
	}
	sites := make([]rulecheck.Site, len(c.Sites))
	for i, s := range c.Sites {
		sites[i] = rulecheck.Site{Name: s.Name, Labels: s.Labels}
	}
	for _, s := range c.Fleet.Selectors {
		s.At.Text = rulecheck.Selector(s.Sites, sites)
		if s.At.Text != "" {
			c.warnOf(s.At)
		}
	}
}

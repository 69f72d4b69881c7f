package status

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api"
)

// While only the canaries are assigned a release, it is still for every site that follows rollouts.
func TestTargeted(t *testing.T) {
	all := []*api.Site{
		{Status: api.SiteStatus{Desired: "r-2"}},
		{Status: api.SiteStatus{Desired: "r-1"}},
		{Status: api.SiteStatus{Phase: api.PhasePending}},
		{Spec: api.SiteSpec{Pin: "r-2"}, Status: api.SiteStatus{Desired: "r-2"}},
		{Spec: api.SiteSpec{Pin: "r-1"}, Status: api.SiteStatus{Desired: "r-1"}},
		{Spec: api.SiteSpec{Suspend: true}, Status: api.SiteStatus{Desired: "r-1"}},
		{Status: api.SiteStatus{Desired: "r-1", Phase: api.PhaseRevoked}},
	}
	if got := targeted(all, "r-2"); got != 4 {
		t.Errorf("%d sites are targeted, want 4", got)
	}
	if got := targeted(all, ""); got != 0 {
		t.Errorf("without a release, %d sites are targeted", got)
	}
}

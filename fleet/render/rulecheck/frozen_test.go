package rulecheck

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
)

func TestAlwaysFrozen(t *testing.T) {
	north := &metav1.LabelSelector{MatchLabels: map[string]string{"region": "north"}}
	sites, weekend := []Site{{Name: "a"}, {Name: "b", Labels: north.MatchLabels}}, []string{"Sat", "Sun"}
	for name, row := range map[string]struct {
		freeze api.WindowSpec
		sites  []Site
		want   string
	}{
		"weekly":            {api.WindowSpec{Days: weekend}, sites, "a and 1 more site can never activate a release: freezes cover every window (Window w, Freeze f)"},
		"nightly":           {api.WindowSpec{From: "22:00", To: "06:00"}, sites, "a and 1 more site can never"},
		"in one region":     {api.WindowSpec{Days: weekend, Selector: north}, sites, "b can never"},
		"an hour is left":   {api.WindowSpec{From: "22:00", To: "04:00"}, sites, ""},
		"with an end":       {api.WindowSpec{Days: weekend, LastDay: "2030-01-01"}, sites, ""},
		"a deliberate stop": {api.WindowSpec{}, sites, ""},
		"unknown sites":     {api.WindowSpec{Days: weekend}, nil, "sites without another window can never"},
		"an unknown region": {api.WindowSpec{Days: weekend, Selector: north}, nil, ""},
	} {
		row.freeze.Kind = api.KindFreeze
		rules := []api.Window{
			{ObjectMeta: metav1.ObjectMeta{Name: "w"}, Spec: api.WindowSpec{Kind: api.KindWindow, Days: []string{"Sun"}, From: "02:00", To: "05:00"}},
			{ObjectMeta: metav1.ObjectMeta{Name: "f"}, Spec: row.freeze},
		}
		got := strings.Join(AlwaysFrozen(rules, row.sites, time.Date(2026, 12, 26, 12, 0, 0, 0, time.UTC)), "\n")
		if !strings.HasPrefix(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

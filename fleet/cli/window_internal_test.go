package cli

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
)

func TestPrintWindows(t *testing.T) {
	south := map[string]string{"region": "south"}
	windows := []api.Window{
		{
			ObjectMeta: metav1.ObjectMeta{Name: "night", Labels: map[string]string{api.LabelDeclared: "true"}},
			Spec:       api.WindowSpec{Kind: api.KindWindow, From: "02:00", To: "05:00"},
		},
		{
			ObjectMeta: metav1.ObjectMeta{Name: "sale"},
			Spec:       api.WindowSpec{Kind: api.KindFreeze, LastDay: "2026-12-27", Selector: &metav1.LabelSelector{MatchLabels: south}},
		},
	}
	sites := []api.Site{{ObjectMeta: metav1.ObjectMeta{Name: "a", Labels: south}}, {Spec: api.SiteSpec{TimeZone: "Europe/Oslo"}}}
	const want = `NAME   KIND    DAYS  HOURS         DATES         SELECTOR      SITES  DECLARED IN  APPS
night  Window  all   02:00..05:00  all           all           2      fleet.yaml   all apps
sale   Freeze  all   all           ..2026-12-27  region=south  1      API          all apps

1 site has no time zone, so these times apply there in UTC
`
	var out strings.Builder
	if err := printWindows(&out, windows, sites); err != nil || out.String() != want {
		t.Errorf("%v:\n%s", err, out.String())
	}
}

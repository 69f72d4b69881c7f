package rulecheck

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
)

func TestWindow(t *testing.T) {
	sites := []Site{{Labels: map[string]string{"region": "north"}, TimeZone: "Europe/Oslo"}, {}}
	region := func(name string) *metav1.LabelSelector {
		return &metav1.LabelSelector{MatchLabels: map[string]string{"region": name}}
	}
	for _, row := range []struct {
		spec api.WindowSpec
		want string
	}{
		{api.WindowSpec{Kind: "Freeze"}, ""},
		{api.WindowSpec{Kind: "Freeze", Selector: region("nroth")}, "Freeze w selects no site: did you mean region=north?"},
		{api.WindowSpec{Kind: "Freeze", Selector: region("north"), FirstDay: "2030-01-02", LastDay: "2030-01-03", Days: []string{"Thu"}}, ""},
		{api.WindowSpec{Kind: "Freeze", Selector: region("north"), FirstDay: "2030-01-02", LastDay: "2030-01-03", Days: []string{"Fri"}}, "Freeze w never applies"},
		{api.WindowSpec{Kind: "Freeze", Selector: region("north"), LastDay: "2026-12-25"}, ""},
		{api.WindowSpec{Kind: "Freeze", Selector: region("north"), LastDay: "2025-12-27"}, "Freeze w ended on 2025-12-27"},
		{api.WindowSpec{Kind: "Freeze", Selector: region("north"), FirstDay: "2030-01-02", LastDay: "2030-01-05", From: "18:00", To: "06:00"}, "Freeze w applies from 18:00 to 06:00 on each day"},
		{api.WindowSpec{Kind: "Freeze", Selector: region("north"), FirstDay: "2030-01-02", LastDay: "2030-01-02", From: "18:00", To: "06:00"}, ""},
		{api.WindowSpec{Kind: "Freeze", Selector: region("north"), FirstDay: "2030-01-02", LastDay: "2030-01-05", From: "18:00", To: "06:00", Days: []string{"Thu"}}, ""},
		{api.WindowSpec{Kind: "Window", Selector: region("north"), From: "00:00", To: "00:00"}, ""},
		{api.WindowSpec{Kind: "Window", Selector: region("north"), From: "23:59", To: "00:01"}, "Window w is shorter"},
		{api.WindowSpec{Kind: "Window", From: "02:00", To: "05:00"}, "Window w applies in UTC at 1 site"},
	} {
		w := &api.Window{ObjectMeta: metav1.ObjectMeta{Name: "w"}, Spec: row.spec}
		got := strings.Join(Window(w, sites, time.Date(2026, 12, 26, 12, 0, 0, 0, time.UTC)), "\n")
		if !strings.HasPrefix(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("%+v: got %q, want %q", row.spec, got, row.want)
		}
	}
}

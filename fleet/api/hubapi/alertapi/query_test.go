package alertapi_test

import (
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
)

func TestCheckRefusesWhatCouldOnlyMatchNothing(t *testing.T) {
	for want, q := range map[string]alertapi.Query{
		"no alert type":     {Types: []string{alertapi.NodeDown, "NodeDead"}},
		"no severity":       {Severity: "high"},
		"read the selector": {Selector: "region in south"},
		"more than":         {Selector: strings.Repeat("a,", 4096) + "a"},
	} {
		if _, err := q.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

func FuzzQuery(f *testing.F) {
	f.Add("site=a&sites=region%3Dsouth&sites=!lab&type=NodeDown&type=SiteLost&severity=critical&unacknowledged=true")
	f.Fuzz(func(t *testing.T, raw string) {
		values, _ := url.ParseQuery(raw) // as a server does, which keeps the valid pairs
		q := alertapi.QueryOf(values)
		if _, err := q.Check(); err == nil && !reflect.DeepEqual(alertapi.QueryOf(q.Values()), q) {
			t.Errorf("%+v does not survive its encoding", q)
		}
	})
}

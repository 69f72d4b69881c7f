package route_test

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// storedV1 uses every field of version 1. Nodes have such files on disk, so it must never be regenerated.
func storedV1(t testing.TB) []byte {
	data, err := os.ReadFile("testdata/v1.json")
	checktest.NoError(t, err)
	var compact bytes.Buffer
	checktest.NoError(t, json.Compact(&compact, data))
	return compact.Bytes()
}

func TestVersion1KeepsItsForm(t *testing.T) {
	table, err := route.Parse(storedV1(t))
	checktest.NoError(t, err)
	if err := table.Listeners[0].Hosts[0].Rules[0].Validate(); err != nil {
		t.Error(err)
	}
	if again, err := route.Marshal(table); err != nil || !bytes.Equal(again, storedV1(t)) {
		t.Errorf("got %s, %v", again, err)
	}
}

func TestParseRefuses(t *testing.T) {
	for input, want := range map[string]string{
		``:                                  "unexpected end",
		`{"version":1}{}`:                   "after top-level value",
		`{}`:                                "version 0",
		`{"version":2,"listeners":{}}`:      "version 2",
		`{"version":1,"requireLogin":true}`: "requireLogin",
		`{"version":1,"listeners":[{}` + strings.Repeat(`,{}`, route.MaxListeners) + `]}`: "251 listeners",
	} {
		if _, err := route.Parse([]byte(input)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: got %v, want an error with %q", input, err, want)
		}
	}
}

func TestValidateRefuses(t *testing.T) {
	path := func(kind route.PathType, value string) route.Match {
		return route.Match{Path: route.PathMatch{Type: kind, Value: value}}
	}
	set := func(name, value string) route.HeaderEdits {
		return route.HeaderEdits{Set: []route.Header{{Name: name, Value: value}}}
	}
	for want, rule := range map[string]route.Rule{
		"lower-case name":      {Match: route.Match{Host: "a.*.example"}},
		"start with a slash":   {Match: path(route.PathPrefix, "a")},
		"unexpected )":         {Match: path(route.PathRegex, "/a)|(/b")},
		"the limit is 4096":    {Match: path(route.PathRegex, strings.Repeat("a", 5000))},
		"missing closing":      {Match: route.Match{Query: []route.ValueMatch{{Name: "q", Value: "(", Regex: true}}}},
		"source range":         {DenySources: []netip.Prefix{{}}},
		"between 400 and 599":  {Status: 200},
		"redirect status":      {Redirect: &route.Redirect{}},
		"is not a URL":         {Redirect: &route.Redirect{Status: 302, URL: "/\r\nSet-Cookie: a"}},
		"not a host name":      {RewriteHost: "a/b"},
		"without query":        {RewritePath: &route.PathRewrite{Type: route.RewriteFull, Value: "/a?b"}},
		"needs a prefix":       {Match: path(route.PathRegex, "/a"), RewritePath: &route.PathRewrite{Type: route.RewritePrefix}},
		"control character":    {RequestHeaders: set("A", "b\r\nC: d")},
		"frames the message":   {ResponseHeaders: set("content-length", "1")},
		"not a cookie name":    {Affinity: &route.Affinity{Cookie: "a;b"}},
		"CORS origin":          {CORS: &route.CORS{AllowOrigins: []string{"*.example"}}},
		"without address":      {Backends: []route.Backend{{Endpoints: []netip.AddrPort{{}}}}},
		`"fastcgi" is unknown`: {Backends: []route.Backend{{Protocol: "fastcgi"}}},
	} {
		if err := rule.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(storedV1(f))
	f.Fuzz(func(t *testing.T, data []byte) {
		table, err := route.Parse(data)
		if err != nil {
			return
		}
		for _, l := range table.Listeners {
			for _, host := range l.Hosts {
				for _, rule := range host.Rules {
					_ = rule.Validate()
				}
			}
		}
		first, err := route.Marshal(table)
		checktest.NoError(t, err)
		if _, err := route.Parse(first); err != nil {
			t.Fatalf("%s does not parse: %v", first, err)
		}
	})
}

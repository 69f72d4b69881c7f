package siteimages

import (
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

var pinned = wire.Digest("sha256:" + strings.Repeat("ab", 32))

func TestQuery(t *testing.T) {
	pos := Image{"registry.example:5000/shop/pos:1.4", pinned}
	for _, row := range []struct {
		text            string
		image           Image
		matches, unsure bool
	}{
		{"pos", pos, true, false},
		{"shop/pos:1.4", pos, true, false},
		{"registry.example:5000/shop/pos", pos, true, false},
		{"sha256:abababab", pos, true, false},
		{"abababababab", pos, true, false},
		{"pos:1.4@" + string(pinned), pos, true, false},
		{"os", pos, false, false},
		{"shop", pos, false, false},
		{"pos:1", pos, false, false},
		{"pos@sha256:cdcdcdcd", pos, false, false},
		{"other.example/shop/pos", pos, false, false},
		{"docker.io/library/nginx:latest", Image{Reference: "nginx"}, true, false},
		{"docker.io/nginx", Image{Reference: "nginx:1"}, true, false},
		{"nginx:latest", Image{Reference: "nginx@" + string(pinned)}, false, false},
		{string(pinned), Image{Reference: "nginx@" + string(pinned)}, true, false},
		{"pos", Image{Reference: "shop/pos:${tag}"}, true, false},
		{"pos:2", Image{Reference: "shop/pos:${tag}"}, false, true},
		{"menu:2", Image{Reference: "shop/pos:${tag}"}, false, false},
	} {
		q, err := ParseQuery(row.text)
		if matches, unsure := q.Matches(row.image); err != nil || matches != row.matches || unsure != row.unsure {
			t.Errorf("%s against %s: %t, unsure %t, %v", row.text, row.image.Reference, matches, unsure, err)
		}
	}
	for _, text := range []string{"", "pos:", "pos*", "Shop/POS", "sha256:ab", "pos@latest", strings.Repeat("a/", 300) + "a"} {
		if _, err := ParseQuery(text); remedy.Of(err) == "" {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzParseQuery(f *testing.F) {
	f.Add("registry.example:5000/shop/pos:1@sha256:abababab")
	f.Fuzz(func(t *testing.T, text string) {
		if q, err := ParseQuery(text); err == nil && q == (Query{}) {
			t.Errorf("%q matches every image", text)
		}
	})
}

func TestRunning(t *testing.T) {
	pod := func(image string) wire.Manifest {
		return wire.Manifest{"apiVersion": "v1", "kind": "Pod", "metadata": wire.Manifest{"name": "p"}, "spec": wire.Manifest{"containers": []any{wire.Manifest{"image": image}}}}
	}
	data, digest, err := (&wire.Bundle{
		App: "pos", Objects: []wire.Manifest{pod("pos:1@" + string(pinned)), pod("printer:${tag}")},
		Variables: map[string]wire.Variable{"tag": {Type: wire.TypeString, Default: "old"}},
		Images:    []wire.Image{{Reference: "db:9", Listed: true}, {Reference: "pos:1", Digest: pinned}, {Reference: "printer:elsewhere", Digest: pinned}},
	}).Encode()
	checktest.NoError(t, err)
	reads := 0
	index := New(Config{Bundle: func(wire.Digest) ([]byte, error) { reads++; return data, nil }})
	for _, row := range []struct {
		own     string
		state   wire.State
		printer string
	}{{"", wire.StateHealthy, "printer:old"}, {`{"pos":{"tag":"new"}}`, wire.StateHealthy, "printer:new"}, {`{"pos":{"tag":"new"}}`, wire.StateRolledBack, "printer:${tag}"}} {
		images, err := index.Reader().Running(&sites.Seat{Own: row.own}, sites.AppState{App: "pos", Bundle: digest, Wanted: digest, State: row.state})
		if err != nil || !slices.Equal(References(images), []string{"db:9", "pos:1", row.printer}) || images[0].Digest != pinned {
			t.Errorf("%+v: %v, %v", row, images, err)
		}
	}
	if reads != 1 {
		t.Errorf("the bundle was read %d times", reads)
	}
}

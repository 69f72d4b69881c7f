package compat_test

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/tests/compat/released"
)

// harmless are differences that break nothing that was written against the release, each with its reason.
var harmless = []string{
	"fleet/repo: MaxFileBytes: value changed from 4194304 to 8388608", // the limit was raised
	"the release's fleet/render/engines.go:28:",                       // a request from the hub to a child process of the same binary
}

// TestSource compares the release's source with today's. Each check must also notice its mutations of today's source.
func TestSource(t *testing.T) {
	old, now := loadTree(t, released.Source(t)), loadTree(t, root)
	type mutation struct{ dir, from, to, want string }
	for _, check := range []struct {
		name      string
		broken    func(old, now *tree) []string
		mutations []mutation
	}{
		{"exported Go names", brokenGoAPI, []mutation{
			{"pkg/remedy", "func Instead(", "func instead(", "pkg/remedy: Instead: removed"},
			{"pkg/remedy", "func Of(err error)", "func Of(err error, _ ...int)", "pkg/remedy: Of: changed from"},
			{"fleet/api/wire", "MaxApps     = 1000", "MaxApps = 999", "MaxApps: value changed"},
			{"internal/term", "type Streams struct {", "type Streams struct { _ func();", "pkg/cli.Streams"},
		}},
		{"JSON fields", brokenJSON, []mutation{
			{"fleet/api/wire", `json:"reconnectOver,omitempty"`, `json:"spread"`, "wire.Welcome: reconnectOver"},
			{"fleet/api/wire", `json:"epoch"`, `json:"epoch,string"`, "wire.Hello: epoch"},
			{"pkg/datastore/group", `json:"memberID,string"`, `json:"id,string"`, "group/recover.go"},
		}},
		{"routes", brokenRoutes, []mutation{
			{"pkg/formation", `"POST /v1/nodes/renew"`, `"PUT /v1/nodes/renew"`, "POST /v1/nodes/renew"},
			{"fleet/dashboard", `/ui/api/board"`, `/ui/api/overview"`, "GET /ui/api/board"},
		}},
		{"derivation labels", brokenLabels, []mutation{
			{"fleet/enrol", `"atoll hub identity 1"`, `"atoll site identity 1"`, "atoll hub identity 1"},
		}},
	} {
		t.Run(check.name, func(t *testing.T) {
			for _, problem := range check.broken(old, now) {
				if !slices.ContainsFunc(harmless, func(text string) bool { return strings.Contains(problem, text) }) {
					t.Error(problem)
				}
			}
			for _, m := range check.mutations {
				found := check.broken(old, now.mutated(t, m.dir, m.from, m.to))
				i := slices.IndexFunc(found, func(p string) bool { return strings.Contains(p, m.want) })
				if i < 0 {
					t.Errorf("%s in place of %s goes unnoticed in %s: %q", m.to, m.from, m.dir, found)
					continue
				}
				t.Logf("mutation caught: %s", found[i])
			}
		})
	}
}

var (
	methodPattern = regexp.MustCompile(`^(GET|HEAD|POST|PUT|PATCH|DELETE) /\S*$`)
	wildcard      = regexp.MustCompile(`\{\w+`)
)

// brokenRoutes looks for the release's ServeMux patterns. A constant that has both a method and a path is always a
// server's: clients pass the two apart. TestHubUpgrade in tests/fleet also asks a running hub.
func brokenRoutes(old, now *tree) []string {
	have := texts(now, func(s string) string { return wildcard.ReplaceAllString(s, "{") })
	var problems []string
	for _, p := range old.product() {
		patterns := slices.DeleteFunc(slices.Collect(maps.Keys(p.texts)), func(s string) bool {
			return !methodPattern.MatchString(s)
		})
		patterns = append(patterns, p.mounts...)
		slices.Sort(patterns)
		for _, pattern := range slices.Compact(patterns) {
			if !have[wildcard.ReplaceAllString(pattern, "{")] {
				problems = append(problems, "the route "+pattern+" of "+short(p.Path())+" is no constant of any package")
			}
		}
	}
	return problems
}

// labels are texts that go into keys, signatures and handshakes. They read like prose, and editing one breaks no round
// trip. Most also have a vector; this list covers those whose result no test can reach, too.
var labels = []string{
	"atoll site 1: ", "site token ", "atoll site key 1: ", "atoll snapshot signer 1\n", "atoll nonces 1\n",
	"atoll hub key 1\n", "atoll desired 1\n", "atoll hub token id 1\n", "atoll hub token secret 1\n",
	"atoll hub token 1\n", "atoll hub identity 1", "atoll code 1\n",
	"agents join", "servers know each other", "renewal of the site token", "renewal of the token for agents since ",
	"EXPORTER-atoll-form-1", "atoll snapshot 1\n", "atoll/1", "atoll-form/1", "atoll-peer/1",
}

func brokenLabels(old, now *tree) []string {
	same := func(s string) string { return s }
	had, have := texts(old, same), texts(now, same)
	var problems []string
	for _, label := range labels {
		if !had[label] {
			problems = append(problems, "the release has no label "+label)
		} else if !have[label] {
			problems = append(problems, "the label "+label+" is gone: what is derived from it has changed")
		}
	}
	return problems
}

func texts(tr *tree, normalize func(string) string) map[string]bool {
	all := map[string]bool{}
	for _, p := range tr.product() {
		for s := range p.texts {
			all[normalize(s)] = true
		}
	}
	return all
}

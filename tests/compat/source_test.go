package compat_test

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/tests/compat/released"
)

// harmless are differences that break nothing that was written against a release, each with its reason.
var harmless = map[string][]string{
	released.Commit: {
		"fleet/repo: MaxFileBytes: value changed from 4194304 to 8388608", // the limit was raised
		"the release's fleet/render/engines.go:28:",                       // a request from the hub to a child process of the same binary
	},
	released.SecondCommit: {
		"fleet/api/wire: Capability: value changed from 7 to", // the level of this binary, which is meant to rise
	},
	released.ThirdCommit:  {"fleet/api/wire: Capability: value changed from 11 to"},
	released.FourthCommit: {"fleet/api/wire: Capability: value changed from 12 to"},
	released.FifthCommit:  {"fleet/api/wire: Capability: value changed from 13 to"},
}

func isHarmless(release, problem string) bool {
	return slices.ContainsFunc(harmless[release], func(text string) bool { return strings.Contains(problem, text) })
}

// outdatedBeforeFourth are the packages that used a dependency in a way that ended with 0.4. A type error can hide a
// declaration from the checks, so any other one fails the test.
var outdatedBeforeFourth = []string{
	"fleet/hub", "pkg/datastore", "pkg/datastore/etcdapi", "pkg/datastore/external", "pkg/datastore/group",
	"pkg/datastore/peer", "pkg/datastore/state", "pkg/internal/devices", "pkg/internal/passthrough",
	"pkg/kube/controlplane", "pkg/runtime/containerd",
}

// TestSource compares each release's source with today's. Each check must also notice its mutations of today's source.
func TestSource(t *testing.T) {
	const first, second = released.Commit, released.SecondCommit
	const third, fourth, fifth = released.ThirdCommit, released.FourthCommit, released.FifthCommit
	deps := todaysDependencies(t)
	now := loadTree(t, root, deps)
	old := map[string]*tree{
		first:  loadTree(t, released.Source(t), deps),
		second: loadTree(t, released.SecondSource(t), deps),
		third:  loadTree(t, released.ThirdSource(t), deps),
		fourth: loadTree(t, released.FourthSource(t), deps),
		fifth:  loadTree(t, released.FifthSource(t), deps),
	}
	labels := map[*tree][]string{
		old[first]: firstLabels, old[second]: secondLabels, old[third]: thirdLabels, old[fourth]: fourthLabels,
		old[fifth]: fifthLabels,
	}
	t.Run("types of other modules", func(t *testing.T) { checkForeignTypes(t, deps) })
	t.Run("type errors", func(t *testing.T) {
		for release, tr := range old {
			for _, p := range tr.packages {
				beforeFourth := slices.Contains([]string{first, second, third}, release)
				known := beforeFourth && slices.Contains(outdatedBeforeFourth, short(p.Path()))
				if len(p.errors) > 0 && !known {
					t.Errorf("%s does not compile against today's dependencies: %v", release, p.errors[0])
				}
			}
		}
	})
	t.Run("new packages are internal", func(t *testing.T) {
		for _, p := range now.importable() {
			if old[fifth].packages[p.Path()] == nil {
				t.Errorf("%s would become a released API: move the package below an internal directory", short(p.Path()))
			}
		}
	})
	type mutation struct{ release, dir, from, to, want string }
	for _, check := range []struct {
		name      string
		broken    func(old, now *tree) []string
		mutations []mutation
	}{
		{"exported Go names", brokenGoAPI, []mutation{
			{first, "pkg/remedy", "func Instead(", "func instead(", "pkg/remedy: Instead: removed"},
			{first, "pkg/remedy", "func Of(err error)", "func Of(err error, _ ...int)", "pkg/remedy: Of: changed from"},
			{first, "fleet/api/wire", "MaxApps     = 1000", "MaxApps = 999", "MaxApps: value changed"},
			{first, "internal/term", "type Streams struct {", "type Streams struct { _ func();", "pkg/cli.Streams"},
			{second, "internal/term", "type Streams struct {", "type Streams struct { _ func();", "pkg/cli.Streams"},
			{second, "fleet/api/wire", "func OpenOrders(", "func openOrders(", "OpenOrders: removed"},
			{third, "fleet/api/wire", "MaxFlagBytes = 4096", "MaxFlagBytes = 99", "MaxFlagBytes: value changed"},
			{fourth, "fleet/api", `GroupName + "/team"`, `GroupName + "/owner"`, "LabelTeam: value changed"},
			{fifth, "fleet/api", `RetryAll = "*"`, `RetryAll = "all"`, "RetryAll: value changed"},
		}},
		{"JSON fields", brokenJSON, []mutation{
			{first, "fleet/api/wire", `json:"reconnectOver,omitempty"`, `json:"spread"`, "wire.Welcome: reconnectOver"},
			{first, "fleet/api/wire", `json:"epoch"`, `json:"epoch,string"`, "wire.Hello: epoch"},
			{first, "pkg/datastore/group", `json:"memberID,string"`, `json:"id,string"`, "group/recover.go"},
			{second, "fleet/api/wire", `json:"requires,`, `json:"needs,`, "wire.Bundle: requires"},
			{fourth, "pkg/internal/volume/catalog", `json:"tiedTo,`, `json:"node,`, "catalog.Entry: tiedTo"},
			{fifth, "fleet/api/wire", `json:"retries,`, `json:"again,`, "wire.Desired: retries"},
		}},
		{"routes", brokenRoutes, []mutation{
			{first, "pkg/formation", `"POST /v1/nodes/renew"`, `"PUT /v1/nodes/renew"`, "POST /v1/nodes/renew"},
			{first, "fleet/dashboard", `/ui/api/board"`, `/ui/api/overview"`, "GET /ui/api/board"},
			{second, "fleet/dashboard", `/ui/api/audit"`, `/ui/api/trail"`, "GET /ui/api/audit"},
			{fifth, "fleet/hub/internal/appca", `/all.crl"`, `/sites.crl"`, "GET /v1/app-ca/all.crl"},
		}},
		{"derivation labels", func(old, now *tree) []string { return brokenLabels(old, now, labels[old]) }, []mutation{
			{first, "fleet/enrol", `"atoll hub identity 1"`, `"atoll site identity 1"`, "atoll hub identity 1"},
			{second, "fleet/api/wire", `"atoll orders 1`, `"atoll commands 1`, "atoll orders 1"},
			{third, "fleet/internal/hubapi/runapi", `"atoll run order 1`, `"atoll job order 1`, "atoll run order 1"},
			{fourth, "fleet/secrets", `"atoll team secrets v1`, `"atoll team keys v1`, "atoll team secrets v1"},
			{fifth, "fleet/hub/internal/appca", `"atoll app CA 1"`, `"atoll app root 1"`, "atoll app CA 1"},
		}},
	} {
		t.Run(check.name, func(t *testing.T) {
			for _, release := range []string{first, second, third, fourth, fifth} {
				for _, problem := range check.broken(old[release], now) {
					if !isHarmless(release, problem) {
						t.Errorf("since %s: %s", release, problem)
					}
				}
			}
			for _, m := range check.mutations {
				found := check.broken(old[m.release], now.mutated(t, m.dir, m.from, m.to))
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

// firstLabels are texts that go into keys, signatures and handshakes. They read like prose, and editing one breaks no
// round trip. Most also have a vector; this list covers those whose result no test can reach, too.
var firstLabels = []string{
	"atoll site 1: ", "site token ", "atoll site key 1: ", "atoll snapshot signer 1\n", "atoll nonces 1\n",
	"atoll hub key 1\n", "atoll desired 1\n", "atoll hub token id 1\n", "atoll hub token secret 1\n",
	"atoll hub token 1\n", "atoll hub identity 1", "atoll code 1\n",
	"agents join", "servers know each other", "renewal of the site token", "renewal of the token for agents since ",
	"EXPORTER-atoll-form-1", "atoll snapshot 1\n", "atoll/1", "atoll-form/1", "atoll-peer/1",
}

// secondLabels are those that the second release added, with the markers of its formats and protocols.
var secondLabels = []string{
	"atoll adopted cluster 1", "atoll partial desired 1\n", "atoll orders 1\n", "atoll replica streams 1",
	"atoll backup key 1\n", "atoll backup repository 1\n", "atoll backup stream 1\n", "atoll backup object 1\n",
	"atoll backup annotation 1\n", "atoll volume replication 1: ", "atoll.stream.1", "atoll-hold1:", "AIC1", "AVC1",
}

// thirdLabels are those that the third release added.
var thirdLabels = []string{
	"atoll disk share v1 answer", "atoll disk share v1 envelope ", "atoll disk share v1 identity", "atoll disk share v1 request ",
	"atoll disk v1 ", "atoll move 1\n", "atoll move answer 1\n", "atoll recording v1 ", "atoll rekey answer 1\n",
	"atoll rekey check-in 1\n", "atoll run order 1\n", "atoll spare 1\n", "atoll-inventory 1\n", "atollregion1",
}

// fourthLabels are those that the fourth release added.
var fourthLabels = []string{"atoll disk unlock v1 code", "atoll disk unlock v1 grant", "atoll team secrets v1 "}

// fifthLabels are those that the fifth release added.
var fifthLabels = []string{"atoll app CA 1"}

func brokenLabels(old, now *tree, labels []string) []string {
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

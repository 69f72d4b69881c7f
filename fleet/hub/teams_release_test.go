package hub_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/slowtest"
)

// teamFleet is a platform with simulated sites, and two teams that are named after the test.
type teamFleet struct {
	t              *testing.T
	name           string
	platform, a, b *clone
}

func (f *teamFleet) fleetFile(more string) string {
	return strings.ReplaceAll(`fleet: 1
groups:
  all: {sites: wave=N, variables: {currency: EUR, cardKey: not-for-teams}}
strategy:
  waves: [{name: canary, count: 1}]
  halt: {failures: 1}
teams:
  N-a: {namespaces: [N-a], variables: [currency]}
  N-b: {namespaces: [N-b]`+more+`}
`, "N", f.name)
}

func teamConfig(text string) string {
	return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: {text: " + text + "}\n"
}

func newTeamFleet(t *testing.T, name string) *teamFleet {
	t.Helper()
	simulate(t, name, 3)
	f := &teamFleet{t: t, name: name, platform: fleetClone(t, name+"-platform")}
	f.platform.commit("declare the teams", map[string]string{
		"fleet.yaml": f.fleetFile(""), "till/app.yaml": "variables: {cardKey: {type: string}}\n", "till/config.yaml": teamConfig("till-1"),
	})
	awaitRollout(t, f.platform.release(), api.RolloutDone)
	f.a, f.b = f.teamClone("a"), f.teamClone("b")
	return f
}

// dissolve leaves the shared hub without teams, for later tests.
func (f *teamFleet) dissolve() {
	f.platform.git("rm", "-qr", ".")
	f.platform.commit("no teams", map[string]string{"fleet.yaml": "fleet: 1\n"})
	f.platform.release()
}

func (f *teamFleet) teamClone(suffix string) *clone {
	team, c := f.name+"-"+suffix, newClone(f.t)
	c.git("remote", "add", "hub", userURL(f.t, team+"-dev", "", team))
	admin(f.t, http.MethodPost, "/apis/fleet.atoll.dev/v1alpha1/teamgrants", api.TeamGrant{
		TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "TeamGrant"}, ObjectMeta: metav1.ObjectMeta{Name: team},
		Spec: api.TeamGrantSpec{Team: team, Role: "operator", Subjects: []api.Subject{{Kind: "User", Name: team + "-dev"}}},
	}, nil)
	eventually(f.t, "the grant of "+team, func() string {
		if out, err := c.try("ls-remote", "hub"); err != nil {
			return out
		}
		return ""
	})
	return c
}

// app returns the files of an app in the namespace of team a or b.
func (f *teamFleet) app(name, suffix, text string) map[string]string {
	return map[string]string{name + "/app.yaml": "namespace: " + f.name + "-" + suffix + "\n", name + "/config.yaml": teamConfig(text)}
}

// bundles returns the bundles of an app that the sites are assigned.
func (f *teamFleet) bundles(app string) (all []*wire.Bundle) {
	for i := range 3 {
		d := checktest.Must(shared.hub.Sites().Desired(f.t.Context(), fmt.Sprintf("%s-%05d", f.name, i)))
		if at := slices.IndexFunc(d.Apps, func(a wire.App) bool { return a.Name == app }); at >= 0 {
			all = append(all, checktest.Must(wire.DecodeBundle(checktest.Must(shared.hub.ReadBundle(d.Apps[at].Bundle)))))
		}
	}
	return all
}

func (f *teamFleet) await(app, text string, sites int) {
	f.t.Helper()
	eventually(f.t, fmt.Sprintf("%s with %s at %d sites", app, text, sites), func() string {
		var have []string
		for _, b := range f.bundles(app) {
			have = append(have, fmt.Sprint(b.Objects[0]["data"]))
		}
		if strings.Count(strings.Join(have, " "), "text:"+text) != sites {
			return fmt.Sprint(have)
		}
		return ""
	})
}

// refused commits files, expects the push to fail with some texts, and takes the commit back.
func (c *clone) refused(files map[string]string, want ...string) {
	c.t.Helper()
	c.commit("a mistake", files)
	out, err := c.try("push", "hub", "main")
	for _, text := range want {
		if err == nil || !strings.Contains(out, text) {
			c.t.Errorf("the push was not refused with %q: %v\n%s", text, err, out)
		}
	}
	if err != nil {
		c.git("reset", "-q", "--hard", "HEAD~")
	}
}

func TestTeamsReleaseFromTheirOwnRepositories(t *testing.T) {
	f := newTeamFleet(t, "own")
	defer f.dissolve()
	files := f.app("points", "a", "points-1")
	files["points/app.yaml"] += "variables: {currency: {type: string}}\ndependsOn: [till]\n"
	f.a.commit("the first points", files)
	out := f.a.git("push", "hub", "main")
	if !strings.Contains(out, "points") || strings.Contains(out, "till") || strings.Contains(out, "own-b") {
		t.Errorf("the plan is not of the team's apps alone:\n%s", out)
	}
	name := between(out, "Release ", "\n")
	if r := awaitRollout(t, name+"-points", api.RolloutDone); r.Labels[api.LabelTeam] != "own-a" || len(r.Spec.Waves) != 2 {
		t.Errorf("the team's rollout: %v, waves %v", r.Labels, r.Spec.Waves)
	}
	f.await("points", "points-1", 3)
	if b := f.bundles("points")[0]; b.Team != "own-a" || b.Requires < wire.CapabilityTeams || !slices.Equal(b.DependsOn, []string{"team-own-a", "till"}) {
		t.Errorf("the bundle: %+v", b)
	}
	head := strings.TrimSpace(f.a.git("rev-parse", "HEAD"))
	rel := checktest.Must(kinds.Get[api.Release](t.Context(), shared.objects, name))
	if rel.Spec.Title != "the first points" || rel.Spec.PushedBy != "own-a-dev" || !slices.Contains(rel.Spec.Commits, api.SourceCommit{Source: "own-a", Commit: head}) {
		t.Errorf("the release: %+v", rel.Spec)
	}
	for source, c := range map[string]*clone{"own-a": f.a, "fleet": f.platform} {
		status := checktest.Must(kinds.Get[api.Source](t.Context(), shared.objects, source)).Status
		if status.State != "Ready" || status.Commit != strings.TrimSpace(c.git("rev-parse", "HEAD")) {
			t.Errorf("source %s: %+v", source, status)
		}
	}
	if apps := checktest.Must(kinds.Get[api.Team](t.Context(), shared.objects, "own-a")).Status.Apps; !slices.Equal(apps, []string{"points"}) {
		t.Errorf("the team's apps: %v", apps)
	}

	f.b.commit("signs", f.app("signs", "b", "signs-1"))
	f.b.release()
	const in = "namespace: own-b\n"
	f.b.refused(f.app("points", "b", "x"), "points/app.yaml: name: the name points is taken")
	f.b.refused(f.app("till", "b", "x"), "the name till is taken")
	f.b.refused(f.app("other", "a", "x"), "own-a is not a namespace of team own-b")
	f.b.refused(map[string]string{"signs/more.yaml": waveConfig("x")}, "signs/more.yaml:3: metadata.namespace")
	f.b.refused(map[string]string{"signs/app.yaml": in + "variables: {cardKey: {type: string}}\n"}, "signs/app.yaml:2: variables.cardKey")
	f.b.refused(map[string]string{"signs/app.yaml": in + "path: ../../own-a/points\n"}, "leads out of the repository")
	f.b.refused(map[string]string{"signs/kustomization.yaml": "resources: [../../own-a/points/config.yaml]\n"}, "signs/kustomization.yaml")
	f.b.refused(map[string]string{"signs/app.yaml": in + "strategy: {verdict: ignore}\n"}, "signs/app.yaml:2: strategy.verdict")
	f.b.refused(map[string]string{"fleet.yaml": "fleet: 1\n", "sites/a.yaml": "site: a\n"}, "fleet.yaml: belongs to the platform", "sites/a.yaml: belongs")
	checktest.NoError(t, os.Symlink("../../own-a/points/config.yaml", filepath.Join(f.b.dir, "signs", "link.yaml")))
	f.b.refused(nil, "signs/link.yaml: is a symbolic link")
	f.platform.refused(map[string]string{"signs/app.yaml": "{}\n", "signs/config.yaml": teamConfig("x")}, "team own-b has an app signs too")
	if out, err := f.b.try("ls-remote", strings.TrimSuffix(strings.TrimSpace(f.b.git("remote", "get-url", "hub")), "own-b")+"composed-"); err == nil {
		t.Errorf("a team reads the composed commits:\n%s", out)
	}

	// The platform removes what a team depends on. The push warns of that, and succeeds.
	f.platform.commit("no till", map[string]string{"till/app.yaml": "", "till/config.yaml": "", "fleet.yaml": strings.Replace(f.fleetFile(""), ", cardKey: not-for-teams", "", 1)})
	if out := f.platform.git("push", "hub", "main"); !strings.Contains(out, "app points stays as it is on 3 sites") {
		t.Errorf("the platform's push:\n%s", out)
	}
	f.b.commit("signs again", f.app("signs", "b", "signs-2"))
	if out := f.b.git("push", "hub", "main"); strings.Contains(out, "points") {
		t.Errorf("a team is shown another's trouble:\n%s", out)
	}
	f.await("signs", "signs-2", 3)
}

func TestTeamsDoNotBlockEachOther(t *testing.T) {
	slowtest.Skip(t)
	f := newTeamFleet(t, "apart")
	defer f.dissolve()
	f.a.commit("good", f.app("points", "a", "points-1"))
	awaitRollout(t, f.a.release()+"-points", api.RolloutDone)

	f.a.commit("bad", f.app("points", "a", "broken-on-purpose"))
	halted := awaitRollout(t, f.a.release()+"-points", api.RolloutHalted).Name
	cannotResume := func(name string) {
		t.Helper()
		_, err := as(t, f.a.token()).Resource(rolloutsResource).Patch(t.Context(), name, types.MergePatchType,
			[]byte(`{"spec":{"hold":false}}`), metav1.PatchOptions{})
		if !strings.Contains(fmt.Sprint(err), "only the platform team resumes a halted rollout") {
			t.Fatalf("the team resumes %s: %v", name, err)
		}
	}
	cannotResume(halted)

	f.b.commit("good", f.app("signs", "b", "signs-1"))
	name := f.b.release()
	awaitRollout(t, name+"-signs", api.RolloutDone)
	if r := getRollout(t, halted); !r.Spec.Hold || r.Labels[api.LabelTeam] != "apart-a" {
		t.Errorf("the halted content is not held for its team: %v %+v", r.Labels, r.Spec)
	}
	cannotResume(halted)
	f.platform.commit("good", map[string]string{"till/config.yaml": teamConfig("till-2")})
	awaitRollout(t, f.platform.release(), api.RolloutDone)
	f.await("till", "till-2", 3)
	f.await("signs", "signs-1", 3)
	f.await("points", "points-1", 2)
	f.a.commit("fixed", f.app("points", "a", "points-2"))
	awaitRollout(t, f.a.release()+"-points", api.RolloutDone)

	// The platform's unfinished rollout spans two releases of teams. Undoing it takes neither back.
	f.platform.commit("waits", map[string]string{
		"till/config.yaml": teamConfig("till-3"), "fleet.yaml": strings.Replace(f.fleetFile(""), "count: 1", "count: 1, approval: true", 1),
	})
	platform := awaitRollout(t, f.platform.release(), api.RolloutAwaitingApproval)
	pointsRelease := ""
	for _, push := range []struct {
		c         *clone
		app, team string
	}{{f.a, "points", "a"}, {f.b, "signs", "b"}} {
		push.c.commit("meanwhile", f.app(push.app, push.team, push.app+"-3"))
		name = push.c.release()
		pointsRelease = cmp.Or(pointsRelease, name)
		awaitRollout(t, name+"-"+push.app, api.RolloutAwaitingApproval)
		steer(t, name+"-"+push.app, map[string]any{"promote": 1})
		awaitRollout(t, name+"-"+push.app, api.RolloutDone)
	}
	f.await("till", "till-3", 1)
	name = platform.Name
	steer(t, name, map[string]any{"undo": platform.Status.DefaultUndo(), "reason": "test"})
	awaitRollout(t, name, api.RolloutUndone)
	f.await("till", "till-2", 3)
	f.b.commit("afterwards", map[string]string{"README.md": "signs"})
	awaitRollout(t, f.b.release(), api.RolloutDone)
	f.await("points", "points-3", 3)
	f.await("signs", "signs-3", 3)
	f.await("till", "till-2", 3)

	// Two releases later, a team still undoes its own last change, and the next push does not bring that back.
	var reopened hubapi.Reopened
	path := "/v1/rollouts/" + pointsRelease + "-points/reopen"
	if code, body := call(t, shared.nobody, f.b.token(), http.MethodPost, path, nil); code != http.StatusForbidden {
		t.Errorf("another team reopens: %d %s", code, body)
	}
	code, body := call(t, shared.nobody, f.a.token(), http.MethodPost, path, nil)
	if err := json.Unmarshal([]byte(body), &reopened); code != http.StatusOK || err != nil {
		t.Fatalf("reopen: %d %s", code, body)
	}
	status := awaitRollout(t, reopened.Rollout, api.RolloutDone).Status
	steer(t, reopened.Rollout, map[string]any{"undo": status.DefaultUndo(), "reason": "test"})
	f.await("points", "points-2", 3)
	f.b.commit("once more", f.app("signs", "b", "signs-4"))
	f.b.release()
	awaitRollout(t, reopened.Rollout, api.RolloutUndone)
	f.await("signs", "signs-4", 1)
	f.await("points", "points-2", 3)
	f.a.commit("a fix", f.app("points", "a", "points-4"))
	f.a.release()
	if code, body := call(t, shared.nobody, f.a.token(), http.MethodPost, path, nil); code != http.StatusConflict {
		t.Errorf("a rollout is reopened past a later one: %d %s", code, body)
	}
}

func (c *clone) token() string {
	token, _ := checktest.Must(url.Parse(strings.TrimSpace(c.git("remote", "get-url", "hub")))).User.Password()
	return token
}

func TestThePlatformMovesAndRevokes(t *testing.T) {
	f := newTeamFleet(t, "moves")
	defer f.dissolve()
	f.platform.commit("the platform's copy", f.app("points", "a", "by-platform"))
	awaitRollout(t, f.platform.release(), api.RolloutDone)
	f.a.commit("the team's copy", f.app("points", "a", "by-team"))
	if out := f.a.git("push", "hub", "main"); !strings.Contains(out, "is not released yet, because the platform has an app points") {
		t.Errorf("the team's push:\n%s", out)
	}
	f.await("points", "by-platform", 3)
	f.platform.commit("hand over", map[string]string{"points/app.yaml": "", "points/config.yaml": ""})
	// The shared hub may still be removing an app of an earlier test.
	if out := f.platform.git("push", "hub", "main"); regexp.MustCompile(`points +removed`).MatchString(out) {
		t.Errorf("the handover is planned as a removal:\n%s", out)
	}
	f.await("points", "by-team", 3)

	f.b.commit("signs", f.app("signs", "b", "signs-1"))
	awaitRollout(t, f.b.release()+"-signs", api.RolloutDone)
	f.platform.commit("two ports", map[string]string{"fleet.yaml": f.fleetFile(", ports: [8443, 8444], hosts: [a.signs.test, old.test, '*.atoll.internal']")})
	awaitRollout(t, f.platform.release(), api.RolloutDone)
	f.platform.commit("one port", map[string]string{"fleet.yaml": f.fleetFile(`, ports: [8444], hosts: ["*.signs.test", "*.atoll.internal"]`)})
	if out := f.platform.git("push", "hub", "main"); !strings.Contains(out, "team moves-b loses old.test and port 8443") {
		t.Errorf("the plan of a revocation:\n%s", out)
	}
	f.platform.commit("no sites", map[string]string{"fleet.yaml": f.fleetFile(", sites: region=nowhere")})
	if r := awaitRollout(t, f.platform.release()+"-signs", api.RolloutDone); r.Labels[api.LabelTeam] != "" {
		t.Error("the team could hold its own removal")
	}
	f.await("signs", "signs-1", 0)

	// A commit that was stored while the team was not declared has passed no check.
	f.platform.commit("no team", map[string]string{"fleet.yaml": strings.Split(f.fleetFile(""), "  moves-b")[0]})
	awaitRollout(t, f.platform.release(), api.RolloutDone)
	f.b.git("remote", "set-url", "hub", userURL(t, "moves-editor", "atoll-fleet-editor", "moves-b"))
	f.b.commit("unchecked", map[string]string{"signs/more.yaml": waveConfig("outside")})
	eventually(t, "the unchecked push", func() string {
		if out, err := f.b.try("push", "hub", "main"); err != nil || strings.Contains(out, "Release") {
			return out
		}
		return ""
	})
	f.platform.commit("the team again", map[string]string{"fleet.yaml": strings.Replace(f.fleetFile(""), "count: 1", "count: 1, approval: true", 1)})
	name := f.platform.release()
	awaitRollout(t, name, api.RolloutAwaitingApproval)
	f.b.refused(map[string]string{"signs/more.yaml": ""}, "have not reached all sites yet")
	steer(t, name, map[string]any{"promote": 1})
	awaitRollout(t, name, api.RolloutDone)
	eventually(t, "the source's failure", func() string {
		status := checktest.Must(kinds.Get[api.Source](t.Context(), shared.objects, "moves-b")).Status
		if status.State != "Failed" || !strings.Contains(status.Message, "signs/more.yaml:3") {
			return fmt.Sprintf("%+v", status)
		}
		return ""
	})
	f.a.commit("not held up", f.app("points", "a", "points-2"))
	f.a.release()
	f.await("points", "points-2", 1)
	f.b.commit("corrected", map[string]string{"signs/more.yaml": ""})
	f.b.release()
	f.await("signs", "signs-1", 1)
}

package hub_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/internal/checktest"
)

// foreign is part of everything that the team loyalty must not see, besides the app till and otherSite.
const foreign = "hush"

const fleetPath = "/apis/fleet.atoll.dev/v1alpha1/"

func checkNothingForeign(t *testing.T, what, body string) {
	t.Helper()
	for _, word := range []string{foreign, `"till`, " till", otherSite} {
		if i := strings.Index(body, word); i >= 0 {
			t.Errorf("%s shows a team %q: %s", what, word, body[max(0, i-200):min(len(body), i+200)])
		}
	}
}

func teamMap(name, text string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: {text: %q}\n", name, text)
}

// accessFleet has the teams loyalty, at ownSite, and hushsigns, which also runs at otherSite. The platform's till and the
// other team's app fail.
type accessFleet struct {
	platform, own *clone
	shop          *shop
	kube          *kubeAPI
	first         string // the first release with the app points
}

const twoTeams = "fleet: 1\nteams:\n  loyalty: {namespaces: [loyalty], sites: region=south, variables: [currency]}\n  hushsigns: {namespaces: [hush]}\n"

func openAccessFleet(t *testing.T) (f accessFleet) {
	t.Helper()
	prefix := fmt.Sprintf("%x", time.Now().UnixNano())
	f.platform, f.kube = fleetClone(t, foreign+"-"+prefix), newKubeAPI(t)
	site, err := reach.NewSite(reach.SiteConfig{
		Kube: &rest.Config{Host: f.kube.URL, TLSClientConfig: rest.TLSClientConfig{CAData: pemOf(f.kube.Certificate())}},
		Most: access.Admin, Log: slog.New(slog.DiscardHandler),
	})
	checktest.NoError(t, err)
	for name, region := range map[string]string{otherSite: "north", ownSite: "south"} {
		makeSite(t, name, region)
		patchSite(t, name, `{"spec":{"variables":{"currency":"EUR","hushword":"hush"}}}`)
		var made hubapi.MadeToken
		admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
		s := openWith(t, enrolShop(t, "", made.Text), func(mux *http.ServeMux) { mux.Handle(wire.PathReach+"/", site) }, func(s *shop) {
			s.sick["till"], s.sick["hush-screen"] = "hush, the till", "hush, the screen"
			s.amend = func(_ *wire.Desired, r *wire.Report) {
				r.Nodes = []wire.Node{{Name: "hush-1", Ready: true, Role: "server"}}
				for i := range r.Apps {
					r.Apps[i].Since = time.Now().Add(-time.Hour) // alerts fire at once
					if r.Apps[i].State == wire.StateFailed {
						r.Apps[i].State = wire.StateDegraded // and rollouts wait for no deadline
					}
				}
			}
		})
		if awaitPhase(t, name, "Connected"); name == ownSite {
			f.shop = s
		}
	}
	f.platform.commit("hush, the teams", map[string]string{"fleet.yaml": twoTeams, "till/app.yaml": "{}\n", "till/a.yaml": keptMap("till", foreign+prefix)})
	failed := f.platform.release()
	awaitRollout(t, failed, api.RolloutHalted)
	steer(t, failed, map[string]any{"hold": false})
	awaitRollout(t, failed, api.RolloutDone)
	for _, team := range []struct{ name, namespace, app string }{{"hushsigns", "hush", "hush-screen"}, {"loyalty", "loyalty", "points"}} {
		f.own = newClone(t)
		f.own.git("remote", "add", "hub", userURL(t, team.name+"-"+prefix, "atoll-fleet-editor", team.name))
		if _, err := f.own.try("fetch", "-q", "hub", "main"); err == nil {
			f.own.git("reset", "-q", "--hard", "FETCH_HEAD")
			f.own.git("rm", "-qr", "--ignore-unmatch", ".")
		}
		f.own.commit("by "+team.name, map[string]string{team.app + "/app.yaml": "namespace: " + team.namespace + "\n", team.app + "/a.yaml": teamMap(team.app, prefix)})
		f.first = f.own.release()
	}
	awaitRollout(t, f.first+"-points", api.RolloutDone)
	eventually(t, "the site has the team's app", func() string {
		if desired, err := f.shop.now(); err != nil || !slices.ContainsFunc(desired.Apps, func(a wire.App) bool { return a.Name == "points" }) {
			return fmt.Sprint(desired.Apps, " ", err)
		}
		return ""
	})
	return f
}

// removeTeams leaves the shared hub without teams, for later tests.
func (f accessFleet) removeTeams() {
	f.platform.commit("no teams", map[string]string{"fleet.yaml": "fleet: 1\n"})
	f.platform.release()
}

// teamMember signs in a user with a role in some teams, and perhaps a ClusterRole.
func teamMember(t *testing.T, name, role, clusterRole string, teams ...string) *person {
	t.Helper()
	for _, team := range teams {
		admin(t, http.MethodPost, fleetPath+"teamgrants", api.TeamGrant{
			TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "TeamGrant"}, ObjectMeta: metav1.ObjectMeta{Name: name + "-" + team},
			Spec: api.TeamGrantSpec{Team: team, Role: role, Subjects: []api.Subject{{Kind: "User", Name: name}}},
		}, nil)
		t.Cleanup(func() {
			_ = kinds.Client[api.TeamGrant](shared.objects).Delete(context.WithoutCancel(t.Context()), name+"-"+team, metav1.DeleteOptions{})
		})
	}
	p := signIn(t, name, clusterRole)
	p.await("/v1/whoami", `"team":"`+teams[0])
	return p
}

// get calls a route with the user's token.
func (p *person) get(path string, headers ...string) (int, string) {
	p.t.Helper()
	code, body, _ := p.ask(http.MethodGet, path, nil, append(headers, "Authorization", "Bearer "+p.token.Token)...)
	return code, body
}

// await returns a route's answer once that has a text.
func (p *person) await(path, text string) (body string) {
	p.t.Helper()
	eventually(p.t, path+" says "+text, func() string {
		if _, body = p.get(path); !strings.Contains(body, text) {
			return body + "."
		}
		return ""
	})
	return body
}

func TestATeamReadsItsOwnObjects(t *testing.T) {
	f := openAccessFleet(t)
	defer f.removeTeams()
	lea := teamMember(t, "reads-lea", "viewer", "", "loyalty")
	const table = "application/json;as=Table;v=v1;g=meta.k8s.io"
	for _, resource := range []string{"teams", "sources", "apps", "rollouts", "releases"} {
		for _, form := range []struct{ query, accept string }{
			{"?limit=1", "application/yaml"}, {"?pretty=true&labelSelector=!a", ""}, {"?includeObject=None", table}, {"?includeObject=Object", table},
			{"", "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"},
			{"?watch=true&timeoutSeconds=1&pretty=true", ""}, {"?watch=true&timeoutSeconds=1", table},
		} {
			code, body := lea.get(fleetPath+resource+form.query, "Accept", form.accept)
			checkNothingForeign(t, resource+form.query, body)
			if strings.Contains(form.query, "watch") && resource != "apps" && resource != "rollouts" {
				if code != http.StatusForbidden {
					t.Errorf("%s%s: %d %.300s", resource, form.query, code, body)
				}
			} else if code != http.StatusOK || (!strings.Contains(body, "loyalty") && !strings.Contains(body, "points")) {
				t.Errorf("%s%s: %d %.300s", resource, form.query, code, body)
			}
		}
	}
	for _, other := range []string{"teams/hushsigns", "sources/fleet", "apps/till", "apps/hush-screen", "rollouts/" + f.first} {
		resource, name, _ := strings.Cut(other, "/")
		_, unknown := lea.get(fleetPath + resource + "/imaginary")
		if code, body := lea.get(fleetPath + other); code != http.StatusNotFound || body != strings.ReplaceAll(unknown, "imaginary", name) {
			t.Errorf("%s: %d %s", other, code, body)
		}
	}
	for _, token := range []string{"wrong", teamMember(t, "reads-sam", "viewer", "", "hushsigns").token.Token} {
		code, body, _ := lea.ask(http.MethodGet, fleetPath+"releases", nil, "Authorization", "Bearer "+token, "Impersonate-User", "reads-lea")
		if code != http.StatusUnauthorized && code != http.StatusForbidden {
			t.Errorf("a request in another user's name: %d %.300s", code, body)
		}
	}
	const sitesPath = "/apis/inventory.atoll.dev/v1alpha1/sites"
	lea.await(sitesPath+"/"+ownSite, `"variables":{"currency":"EUR"}`)
	lea.await(sitesPath+"?limit=1", `"apps":{"total":1,"ready":1}`)
	if _, body := lea.get(sitesPath + "?fieldSelector=status.hub!="); strings.Contains(body, ownSite) {
		t.Errorf("a selector reveals a hidden field: %s", body)
	}

	// An ordinary grant adds whole sites to the team's view of the others.
	userToken(t, "reads-mix", "viewer", "north")
	mix := teamMember(t, "reads-mix", "viewer", "", "loyalty")
	mix.await("/v1/sites/"+otherSite+"/apps", "hush, the till")
	checkNothingForeign(t, "the team's site", mix.await("/v1/sites/"+ownSite+"/apps", "points")+mix.await("/ui/api/sites/"+ownSite, "points"))
	mix.await("/ui/api/sites/"+otherSite, "hush-1")
	checkNothingForeign(t, "the Sources page", mix.await("/ui/api/sources", `[{"name":"loyalty"`))
	teamMember(t, "reads-both", "viewer", "", "hushsigns", "loyalty").await(fleetPath+"apps", "hush-screen")

	// The site sees the team's group alone.
	lea.await("/sites/"+ownSite+"/k8s/api/v1/namespaces/loyalty/pods", "as reads-lea")
	if got := f.kube.last()["Impersonate-Group"]; !slices.Equal(got, []string{"atoll:team:loyalty:viewer"}) {
		t.Errorf("groups at the site: %v", got)
	}

	// A watch brings the team's changes, and ends with the grant.
	watch := bufio.NewReader(ask(t, lea.token.Token, http.MethodGet, fleetPath+"rollouts?watch=true", nil).Body)
	f.platform.commit("hush again", map[string]string{"till/a.yaml": keptMap("till", "again")})
	f.platform.release()
	f.own.commit("more points", map[string]string{"points/a.yaml": teamMap("points", "3")})
	next := f.own.release()
	for line, err := "", error(nil); !strings.Contains(line, next+"-points"); {
		line, err = watch.ReadString('\n')
		checktest.NoError(t, err)
		checkNothingForeign(t, "a watch", line)
	}
	admin(t, http.MethodDelete, fleetPath+"teamgrants/reads-lea-loyalty", nil, nil)
	_, _ = io.Copy(io.Discard, watch) // the test times out unless the hub ends the watch
}

func TestATeamSteersItsOwnRollouts(t *testing.T) {
	f := openAccessFleet(t)
	defer f.removeTeams()
	lea, vic := teamMember(t, "steers-lea", "operator", "cluster-admin", "loyalty"), teamMember(t, "steers-vic", "viewer", "", "loyalty")
	patch := func(p *person, name, body, refusal string) {
		t.Helper()
		_, err := as(t, p.token.Token).Resource(rolloutsResource).Patch(t.Context(), name, types.MergePatchType, []byte(body), metav1.PatchOptions{})
		if (err == nil) != (refusal == "") || (err != nil && !strings.Contains(err.Error(), refusal)) {
			t.Errorf("%s by %s on %s: %v, want %q", body, p.token.User, name, err, refusal)
		}
	}
	f.platform.commit("waves", map[string]string{"fleet.yaml": twoTeams + "strategy: {waves: [{count: 1, approval: true}]}\n"})
	f.platform.release()
	makeSite(t, "second", "south")
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "second"}, &made)
	open(t, enrolShop(t, "", made.Text))
	lea.await("/v1/sites/second/apps", "healthy")
	f.own.commit("unapproved", map[string]string{"points/a.yaml": teamMap("points", "2")})
	unapproved := f.own.release()
	awaitRollout(t, unapproved+"-points", api.RolloutAwaitingApproval)
	f.own.commit("next", map[string]string{"points/a.yaml": teamMap("points", "3")})
	release := f.own.release()
	name := release + "-points"
	awaitRollout(t, name, api.RolloutAwaitingApproval)
	lea.await("/ui/api/board", `"steps":["hold","undo"]`)
	lea.await("/ui/api/rollouts/"+name+"/refusals", `{"promote":"wave 1 has an approval`)
	vic.await("/ui/api/rollouts/"+name+"/refusals", `"hold":"steering it takes the role operator`)

	patch(vic, name, `{"spec":{"hold":true}}`, "forbidden")
	patch(lea, release, `{"spec":{"hold":true}}`, "not found")
	patch(lea, f.first+"-points", `{"spec":{"hold":true}}`, "")  // superseded, so the hub only warns
	patch(lea, f.first+"-points", `{"spec":{"hold":false}}`, "") // the hold has withdrawn the approval that the undo below needs
	patch(lea, name, `{"spec":{"promote":1}}`, "has an approval or a bake time")
	patch(lea, name, `{"spec":{"promote":2}}`, "only the current wave")
	patch(lea, name, `{"spec":{"override":true,"reason":"hurry"}}`, "only the platform team overrides")
	patch(lea, name, `{"spec":{"waves":null}}`, "may change only")
	patch(lea, name, `{"spec":{"apps":["till"]}}`, "may change only")
	patch(lea, name, `{"metadata":{"labels":{"fleet.atoll.dev/team":"hushsigns"}}}`, "may change only")
	patch(lea, name, `{"spec":{"undo":"`+release+`"}}`, "only to an earlier release")
	patch(lea, name, `{"spec":{"undo":"`+unapproved+`"}}`, "only to an earlier release")
	if code, body, _ := lea.ask(http.MethodPost, "/ui/api/rollouts/"+name, map[string]string{"step": "hold", "reason": "lunch"}, lea.own()...); code != http.StatusNoContent {
		t.Errorf("hold in the dashboard: %d %s", code, body)
	}
	patch(lea, name, `{"spec":{"hold":false,"undo":"`+f.first+`"}}`, "")
	awaitRollout(t, name, api.RolloutUndone)
	patch(lea, name, `{"spec":{"undo":""}}`, "")

	// The platform's hold lasts, also through a push that repeats the content.
	steer(t, name, map[string]any{"hold": true, "reason": "stocktaking"})
	awaitRollout(t, name, api.RolloutHeld)
	patch(lea, name, `{"spec":{"hold":false},"metadata":{"annotations":null}}`, "may change only")
	patch(lea, name, `{"spec":{"hold":false}}`, "ask the platform team to resume it")
	f.own.commit("the same", map[string]string{"points/app.yaml": "namespace: loyalty\ntargets: [{sites: region=south}]\n"})
	name = f.own.release() + "-points"
	awaitRollout(t, name, api.RolloutHeld)
	patch(lea, name, `{"spec":{"hold":false}}`, "ask the platform team to resume it")
	steer(t, name, map[string]any{"hold": false})
	patch(lea, name, `{"spec":{"hold":true}}`, "")
	patch(lea, name, `{"spec":{"hold":false}}`, "")

	// A wave without an approval or a bake time is the team's to pass.
	steer(t, name, map[string]any{"waves": []api.Wave{{Count: 1, Bake: &metav1.Duration{Duration: time.Hour}}, {}}})
	patch(lea, name, `{"spec":{"promote":1}}`, "has an approval or a bake time")
	steer(t, name, map[string]any{"promote": 1})
	awaitRollout(t, name, api.RolloutDone)
	patch(lea, name, `{"spec":{"promote":2}}`, "")
}

func TestATeamsReceiverGetsOnlyItsAlerts(t *testing.T) {
	f := openAccessFleet(t)
	defer f.removeTeams()
	messages := &buffer{}
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(messages, r.Body) }))
	defer hook.Close()
	var created json.RawMessage
	admin(t, http.MethodPost, fleetPath+"receivers", api.Receiver{
		TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Receiver"}, ObjectMeta: metav1.ObjectMeta{Name: "loyalty"},
		Spec: api.ReceiverSpec{Team: "loyalty", Webhook: &api.WebhookReceiver{URL: hook.URL}},
	}, &created)
	defer admin(t, http.MethodDelete, fleetPath+"receivers/loyalty", nil, nil)
	if !strings.Contains(string(created), `"selector":{"matchLabels":{"fleet.atoll.dev/team":"loyalty"}}`) {
		t.Errorf("an older hub would send the team every alert: %s", created)
	}
	grantee(t, "alerts-root", "admin", "", "").await("/v1/alerts", "hush, the screen")
	f.shop.mu.Lock()
	f.shop.sick["points"] = "points has no database"
	f.shop.mu.Unlock()
	f.shop.poke()
	eventually(t, "the team's alert", func() string {
		if !strings.Contains(messages.String(), "points has no database") {
			return messages.String() + "."
		}
		return ""
	})
	checkNothingForeign(t, "the receiver", messages.String())
}

// A region would give a relayed user a role for all apps, so the parent relays nothing for a team.
func TestATeamGetsNothingThroughARegion(t *testing.T) {
	f := accessFleet{platform: fleetClone(t, "team-regions")}
	f.platform.commit("teams in regions", map[string]string{"fleet.yaml": "fleet: 1\nteams: {loyalty: {namespaces: [loyalty]}}\n"})
	f.platform.release()
	defer f.removeTeams()
	var added regionapi.Changed
	admin(t, http.MethodPost, regionapi.Path, regionapi.NewRegion{Name: "far"}, &added)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- sim.RunRegion(ctx, sim.RegionConfig{Parent: shared.url, Token: added.Token, Sites: 1, PerSync: 1, Log: slog.New(slog.DiscardHandler)})
	}()
	defer func() {
		cancel()
		<-done
		admin(t, http.MethodDelete, regionapi.Path+"/far", nil, nil)
	}()
	lea := teamMember(t, "region-lea", "operator", "cluster-admin", "loyalty")
	for _, path := range []string{
		"/apis/inventory.atoll.dev/v1alpha1/sites/far-00000", "/v1/sites/far-00000/apps", "/v1/fleet/why?site=far-00000",
		"/sites/far-00000/k8s/api", "/ui/api/sites/far-00000",
	} {
		lea.await(path, "the hub of region far has this site's apps")
	}
	for _, path := range []string{"/v1/regions", "/v1/regions/far/v1/status", "/v1/regions/far/v1/sites/far-00000/apps", "/v1/site-backups/far-00000"} {
		if code, body := lea.get(path); code != http.StatusForbidden {
			t.Errorf("%s: %d %s", path, code, body)
		}
	}
}

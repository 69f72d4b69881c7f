package hub_test

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/session"
)

// All that belongs to a site contains the site's name: a label, a variable, manifests, a node and a failure. The
// other site sorts first, so a stream that has reached the user's site would have shown it.
const (
	ownSite, otherSite, noSite = "tropical", "boreal", "imaginary"
	otherApp                   = "heating"
)

// twoRegions is a fleet of those two sites.
type twoRegions struct{ release, position string }

func recordingOf(site string) string { return fmt.Sprintf("20260101-000000-%x", site) }

func openTwoRegions(t *testing.T, root *person) (f twoRegions) {
	t.Helper()
	c := fleetClone(t, "scope-pusher")
	var before dashboard.Columns
	if _, body, _ := root.ask(http.MethodGet, "/ui/api/sites", nil, root.own()...); json.Unmarshal([]byte(body), &before) != nil {
		t.Fatal(body)
	}
	f.position = fmt.Sprintf("%s.%d", before.Epoch, before.Seq)
	c.commit("two regions", map[string]string{
		"till/app.yaml": "variables: {greeting: {type: string, default: hello}}\n" +
			"overlays: [{name: a, sites: region=north, values: {text: " + otherSite + "}}, {name: b, sites: region=south, values: {text: " + ownSite + "}}]\n",
		"till/Chart.yaml":       "{apiVersion: v2, name: till, version: 1.0.0}\n",
		"till/templates/a.yaml": keptMap("till", "'{{ .Values.text }} ${greeting}'"),
		otherApp + "/app.yaml":  "targets: [{sites: region=north}]\n", otherApp + "/a.yaml": keptMap(otherApp, otherSite),
	})
	for _, s := range []struct{ name, region string }{{otherSite, "north"}, {ownSite, "south"}} {
		makeSite(t, s.name, s.region)
		patchSite(t, s.name, fmt.Sprintf(`{"metadata":{"labels":{"city":%q}},"spec":{"variables":{"greeting":%[1]q}}}`, s.name))
		var made hubapi.MadeToken
		for range 2 { // one stays unused
			admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: s.name}, &made)
		}
		shop := open(t, enrolShop(t, "", made.Text))
		shop.mu.Lock()
		shop.sick["till"] = "broken at " + s.name
		shop.mu.Unlock()
		err := shared.hub.Sites().ChangeObject(t.Context(), "recording", recordingOf(s.name), func([]byte) ([]byte, error) {
			return json.Marshal(session.Recording{ID: recordingOf(s.name), Site: s.name})
		})
		checktest.NoError(t, err)
	}
	f.release = c.release()
	for _, name := range []string{otherSite, ownSite} {
		eventually(t, name+" reports", func() string {
			if s, _ := shared.hub.Sites().Remembered(name); s.Status.Apps.Failed == 0 {
				return fmt.Sprint(s.Status)
			}
			return ""
		})
		err := shared.hub.Sites().Modify(t.Context(), name, func(s *api.Site) (bool, error) {
			s.Status.TakeTrade(wire.Trade{State: wire.CannotTrade}, name+"-1", time.Now()) // a server's verdict alerts at once
			s.Status.Nodes = []api.SiteNode{{Name: name + "-1", Ready: true, CPU: 1000, Memory: 1 << 30, UsedCPU: 1, UsedMemory: 1 << 20}}
			return true, nil
		})
		checktest.NoError(t, err)
		verdict := wire.Event{Time: time.Now(), Kind: "verdict", State: wire.CannotTrade}
		checktest.NoError(t, shared.hub.Sites().AddEvents(t.Context(), []sites.SiteEvent{{Site: name, Event: verdict}}))
	}
	addRuns(t, otherSite, ownSite)
	return f
}

// grantee signs in a user with a grant, which includes sessions, and perhaps a ClusterRole.
func grantee(t *testing.T, name, role, region, clusterRole string) *person {
	t.Helper()
	userToken(t, name, role, region)
	patch := `{"spec":{"sessions":["replay"]}}`
	if role == "admin" {
		patch = `{"spec":{"sessions":["replay","shell"]}}`
	}
	if _, err := shared.objects.Resource(grantsResource).Patch(t.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	return signIn(t, name, clusterRole)
}

var placeholder = regexp.MustCompile(`\{[a-z.]+\}`)

// ask sends the request of a line of scopeRules, with the user's token and dashboard session.
func (f twoRegions) ask(t *testing.T, p *person, line, site string) (code int, body string) {
	t.Helper()
	pattern, request, _ := strings.Cut(line, " > ")
	method, path, _ := strings.Cut(cmp.Or(request, pattern), "/")
	values := map[string]string{"{site}": site, "{recording}": recordingOf(site), "{app}": "till", "{release}": f.release, "{position}": f.position}
	path = placeholder.ReplaceAllStringFunc(path, func(name string) string { return cmp.Or(values[name], "x") })
	payload := ""
	if strings.HasPrefix(path, "ui/api/rollouts/") {
		payload = `{"step":"hold","reason":"a test"}`
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, strings.TrimSpace(method), shared.url+"/"+path, strings.NewReader(payload))
	checktest.NoError(t, err)
	r.Header = session.Request{Kind: session.Shell, Node: "n1", Reason: "a test", For: time.Minute}.Header()
	r.Header.Set("Authorization", "Bearer "+p.token.Token)
	for i, own := 0, p.own(); i < len(own); i += 2 {
		r.Header.Set(own[i], own[i+1])
	}
	client := p.client
	if path == "ui/logout" { // the session has to last
		client = shared.nobody
	}
	answer, err := client.Do(r)
	checktest.NoError(t, err)
	defer func() { _ = answer.Body.Close() }()
	endless := strings.Contains(path, "watch=") || strings.HasPrefix(path, "ui/events")
	var text strings.Builder
	for lines := bufio.NewReader(answer.Body); err == nil && (!endless || !strings.Contains(text.String(), ownSite)); {
		line, err = lines.ReadString('\n')
		text.WriteString(line)
	}
	return answer.StatusCode, text.String()
}

// check holds one user's answer against a rule.
func (f twoRegions) check(t *testing.T, p *person, hasRole bool, rule scopeRule, line string) {
	t.Helper()
	code, body := f.ask(t, p, line, otherSite)
	ok := !strings.Contains(body, otherSite) && (rule == catalogue || !strings.Contains(body, otherApp))
	switch {
	case rule == filtered:
		ok = ok && code == http.StatusOK && strings.Contains(body, ownSite)
	case rule == perSite:
		_, unknown := f.ask(t, p, line, noSite)
		ok = (code == http.StatusForbidden || code == http.StatusNotFound) && body == strings.ReplaceAll(unknown, noSite, otherSite)
	case rule == opensAll && hasRole:
		ok = code != http.StatusForbidden
	case rule == needsRole && hasRole:
		ok = ok && code == http.StatusOK
	case rule == refused, rule == needsRole, rule == opensAll:
		ok = ok && code == http.StatusForbidden
	}
	if !ok {
		t.Errorf("%s, for %s: %d %.600s", line, p.token.User, code, body)
	}
}

func TestNoRouteShowsAnotherSite(t *testing.T) {
	root := grantee(t, "scope-root", "admin", "", "")
	withRole := grantee(t, "scope-with-role", "admin", "south", "atoll-fleet-admin")
	users := []*person{grantee(t, "scope-viewer", "viewer", "south", ""), grantee(t, "scope-admin", "admin", "south", ""), withRole}
	f := openTwoRegions(t, root)
	for _, line := range scopeRules[filtered] { // a filter proves nothing while there is nothing to hide
		eventually(t, line+" shows an administrator both sites", func() string {
			if code, body := f.ask(t, root, line, ""); !strings.Contains(body, otherSite) || !strings.Contains(body, ownSite) {
				return fmt.Sprint(code, " ", body)
			}
			return ""
		})
	}
	for _, line := range scopeRules[perSite] {
		if strings.Contains(line, "GET ") && !strings.Contains(line, "DELETE ") {
			_, known := f.ask(t, root, line, otherSite)
			if code, unknown := f.ask(t, root, line, noSite); code != http.StatusForbidden && known == strings.ReplaceAll(unknown, noSite, otherSite) {
				t.Errorf("%s does not reach the site even for an administrator: %s", line, known)
			}
		}
	}
	_, kubernetes := hubRoutes(t)
	for _, p := range users {
		for rule, lines := range scopeRules {
			for _, line := range lines {
				f.check(t, p, p == withRole, rule, line)
			}
		}
		for _, line := range kubernetes {
			f.check(t, p, false, refused, line)
		}
	}
	nowhere := grantee(t, "scope-nowhere", "viewer", "west", "")
	if code, body := f.ask(t, nowhere, "GET /v1/releases/newest/rendered", ""); code != http.StatusOK || strings.Contains(body, "ConfigMap") {
		t.Errorf("for a grant that matches no site: %d %s", code, body)
	}
}

func TestEveryRoleListsSitesAsNodes(t *testing.T) {
	for _, role := range []string{"viewer", "editor", "admin"} {
		token := signIn(t, "lists-nodes-"+role, "atoll-fleet-"+role).token.Token
		for _, path := range []string{"/api/v1/nodes", "/apis/metrics.k8s.io/v1beta1/nodes"} {
			if code, body := call(t, shared.nobody, token, http.MethodGet, path, nil); code != http.StatusOK {
				t.Errorf("%s for the %s: %d %s", path, role, code, body)
			}
		}
	}
}

package hub_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

// person is somebody with a browser.
type person struct {
	t      *testing.T
	client *http.Client
	csrf   string
	token  hubapi.MadeUserToken
}

// signIn makes a user with a role and signs him in.
func signIn(t *testing.T, name, role string) *person {
	t.Helper()
	p := &person{t: t}
	admin(t, http.MethodPost, "/v1/user-tokens", hubapi.NewUserToken{User: name}, &p.token)
	if role != "" {
		_, err := shared.kube.RbacV1().ClusterRoleBindings().Create(t.Context(), &rbacv1.ClusterRoleBinding{
			ObjectMeta: metav1.ObjectMeta{Name: name}, RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: role},
			Subjects: []rbacv1.Subject{{Kind: rbacv1.UserKind, APIGroup: rbacv1.GroupName, Name: name}},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
	}
	p.openBrowser()
	eventually(t, name+" signed in", func() string { // a binding is known to the hub a moment later
		status, body, _ := p.ask(http.MethodPost, "/ui/login", map[string]string{"token": p.token.Token}, "Origin", shared.url)
		if status != http.StatusOK {
			return body
		}
		var me dashboard.Me
		if err := json.Unmarshal([]byte(body), &me); err != nil {
			t.Fatal(err)
		}
		p.csrf = me.CSRF
		return ""
	})
	return p
}

func (p *person) openBrowser() {
	jar, err := cookiejar.New(nil)
	if err != nil {
		p.t.Fatal(err)
	}
	p.client = &http.Client{Transport: shared.nobody.Transport, Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// ask sends a request with headers, given as names and values.
func (p *person) ask(method, path string, in any, headers ...string) (int, string, http.Header) {
	p.t.Helper()
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			p.t.Fatal(err)
		}
		body = bytes.NewReader(data)
	}
	r, err := http.NewRequestWithContext(p.t.Context(), method, shared.url+path, body)
	if err != nil {
		p.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	answer, err := p.client.Do(r)
	if err != nil {
		p.t.Fatal(err)
	}
	defer answer.Body.Close()
	data, err := io.ReadAll(answer.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return answer.StatusCode, string(data), answer.Header
}

// own are the headers that the dashboard's own pages send.
func (p *person) own() []string {
	return []string{"Origin", shared.url, "Sec-Fetch-Site", "same-origin", dashboard.HeaderCSRF, p.csrf}
}

func TestDashboardIsForBrowsers(t *testing.T) {
	p := &person{t: t}
	p.openBrowser()
	if status, _, h := p.ask(http.MethodGet, "/", nil, "Accept", "text/html,application/xhtml+xml"); status != http.StatusFound || h.Get("Location") != "/ui/" {
		t.Errorf("a browser at /: %d %q", status, h.Get("Location"))
	}
	if status, body, _ := p.ask(http.MethodGet, "/ui/sites/anything", nil); status != http.StatusOK || !strings.Contains(body, "/ui/assets/main.js") {
		t.Errorf("a page: %d %s", status, body)
	}
	if status, _ := call(t, shared.http, "", http.MethodGet, "/", nil); status != http.StatusOK {
		t.Errorf("a client of the API at /: %d", status)
	}
	for _, path := range []string{"/ui/api/sites", "/ui/events", "/ui/api/sites/x", "/ui/api/apps/x"} {
		if status, _, _ := p.ask(http.MethodGet, path, nil); status != http.StatusUnauthorized {
			t.Errorf("%s for nobody: %d", path, status)
		}
	}
	if status, _, _ := p.ask(http.MethodPost, "/ui/login", map[string]string{"token": "atollu_no_such"}, "Origin", shared.url); status != http.StatusUnauthorized {
		t.Errorf("a wrong token: %d", status)
	}
}

// A person looks, is told of changes, and steers as himself; the API says who may.
func TestDashboardShowsAndSteers(t *testing.T) {
	for _, name := range []string{"dash-a", "dash-b"} {
		if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site(name, map[string]any{"test": "dash", "shop": "x"}, nil), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	ann := signIn(t, "dash-ann", "atoll-fleet-editor")
	var columns dashboard.Columns
	eventually(t, "the sites", func() string {
		status, body, _ := ann.ask(http.MethodGet, "/ui/api/sites", nil)
		if err := json.Unmarshal([]byte(body), &columns); err != nil || status != http.StatusOK {
			t.Fatal(status, err, body)
		}
		if !strings.Contains(strings.Join(columns.Names, " "), "dash-a dash-b") {
			return body
		}
		return ""
	})
	status, body, _ := ann.ask(http.MethodGet, "/ui/api/sites/dash-a", nil)
	if status != http.StatusOK || !strings.Contains(body, `"answer":"no"`) {
		t.Errorf("a site that was never set up: %d %s", status, body)
	}
	// A change comes by itself.
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, shared.url+"/ui/events?after="+columns.Epoch+".0", nil)
	if err != nil {
		t.Fatal(err)
	}
	stream, err := ann.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	lines := bufio.NewScanner(stream.Body)
	lines.Buffer(nil, 8<<20)
	await := func(what string) {
		t.Helper()
		for lines.Scan() {
			if strings.Contains(lines.Text(), what) {
				return
			}
		}
		t.Fatalf("the stream ended before %q: %v", what, lines.Err())
	}
	await("event: board")
	began := time.Now()
	if err := shared.objects.Resource(sitesResource).Delete(t.Context(), "dash-b", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	await(`"gone":["dash-b"]`)
	t.Logf("from a change to the browser: %s", time.Since(began).Round(time.Millisecond))

	rollout := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": api.GroupVersion.String(), "kind": "Rollout", "metadata": map[string]any{"name": "r-dash"}, "spec": map[string]any{"release": "r-none"},
	}}
	rollouts := shared.objects.Resource(api.GroupVersion.WithResource("rollouts"))
	if _, err := rollouts.Create(t.Context(), rollout, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	defer rollouts.Delete(t.Context(), "r-dash", metav1.DeleteOptions{}) //nolint:errcheck // of a test
	hold := map[string]any{"step": "hold", "reason": "looks <odd>"}
	vera := signIn(t, "dash-vera", "atoll-fleet-viewer")
	if status, body, _ := vera.ask(http.MethodPost, "/ui/api/rollouts/r-dash", hold, vera.own()...); status != http.StatusForbidden {
		t.Errorf("a viewer steers: %d %s", status, body)
	}
	if status, _, _ := ann.ask(http.MethodPost, "/ui/api/rollouts/r-dash", map[string]any{"step": "hold", "reason": ""}, ann.own()...); status != http.StatusUnprocessableEntity {
		t.Errorf("without a reason: %d", status)
	}
	if status, body, _ := ann.ask(http.MethodPost, "/ui/api/rollouts/r-dash", hold, ann.own()...); status != http.StatusNoContent {
		t.Fatalf("an editor steers: %d %s", status, body)
	}
	o, err := rollouts.Get(t.Context(), "r-dash", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	held, _, _ := unstructured.NestedBool(o.Object, "spec", "hold")
	reason, _, _ := unstructured.NestedString(o.Object, "spec", "reason")
	if !held || reason != "looks <odd>" {
		t.Errorf("the rollout: %v", o.Object["spec"])
	}
	// Resumed after an undo, it is undone no more.
	for _, wish := range []map[string]any{{"step": "undo", "reason": "prices", "to": "r-000001"}, {"step": "resume", "reason": "it was the printer"}} {
		if status, body, _ := ann.ask(http.MethodPost, "/ui/api/rollouts/r-dash", wish, ann.own()...); status != http.StatusNoContent {
			t.Fatalf("%v: %d %s", wish, status, body)
		}
	}
	if o, err = rollouts.Get(t.Context(), "r-dash", metav1.GetOptions{}); err != nil {
		t.Fatal(err)
	}
	if spec := o.Object["spec"].(map[string]any); spec["undo"] != "" || spec["hold"] != false {
		t.Errorf("resumed after an undo: %v", spec)
	}
}

// Sessions of browsers are not to be used by other pages, and end with their token.
func TestDashboardSessions(t *testing.T) {
	p := signIn(t, "dash-sam", "atoll-fleet-editor")
	hold := map[string]any{"step": "hold", "reason": "because"}
	for _, row := range []struct {
		name    string
		path    string
		headers []string
	}{
		{"no word of the session", "/ui/api/rollouts/x", []string{"Origin", shared.url}},
		{"another session's word", "/ui/api/rollouts/x", []string{"Origin", shared.url, dashboard.HeaderCSRF, strings.Repeat("A", 24)}},
		{"another origin", "/ui/api/rollouts/x", []string{"Origin", "https://evil.example", dashboard.HeaderCSRF, p.csrf}},
		{"no origin at all", "/ui/api/rollouts/x", []string{dashboard.HeaderCSRF, p.csrf}},
		{"another site by its mark", "/ui/api/rollouts/x", []string{"Sec-Fetch-Site", "cross-site", dashboard.HeaderCSRF, p.csrf}},
	} {
		if status, body, _ := p.ask(http.MethodPost, row.path, hold, row.headers...); status != http.StatusForbidden {
			t.Errorf("%s: %d %s", row.name, status, body)
		}
	}
	for _, headers := range [][]string{{"Origin", "https://evil.example"}, {"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}} {
		if status, _, _ := p.ask(http.MethodGet, "/ui/api/sites", nil, headers...); status != http.StatusForbidden {
			t.Errorf("reading with %v: %d", headers, status)
		}
		if status, _, _ := p.ask(http.MethodPost, "/ui/login", map[string]string{"token": p.token.Token}, headers...); status != http.StatusForbidden {
			t.Errorf("signing in with %v: %d", headers, status)
		}
	}
	// The cookie is for the dashboard and, with the session's word, for the APIs of sites; not for kubectl, Git or the hub's own paths.
	for _, path := range []string{"/apis/inventory.atoll.dev/v1alpha1/sites", "/v1/whoami", "/v1/status", "/git/fleet/info/refs?service=git-upload-pack", "/sites/nowhere/k8s/api"} {
		if status, _, _ := p.ask(http.MethodGet, path, nil); status != http.StatusUnauthorized && status != http.StatusForbidden {
			t.Errorf("%s with a cookie alone: %d", path, status)
		}
	}
	if status, body, h := p.ask(http.MethodGet, "/sites/nowhere/k8s/api", nil, p.own()...); status == http.StatusUnauthorized || !strings.Contains(h.Get("Content-Security-Policy"), "sandbox") {
		t.Errorf("a site's API for a page: %d %s %v", status, body, h)
	}
	// Whoever steals the database has no session: the cookie is not in it.
	if status, _, _ := p.ask(http.MethodGet, "/ui/api/sites", nil); status != http.StatusOK {
		t.Fatalf("the session: %d", status)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, shared.url+"/ui/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	stream, err := p.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	admin(t, http.MethodDelete, "/v1/user-tokens/"+p.token.ID, nil, nil)
	if status, _, _ := p.ask(http.MethodGet, "/ui/api/sites", nil); status != http.StatusUnauthorized {
		t.Errorf("after the token was deleted: %d", status)
	}
	rest, err := io.ReadAll(stream.Body)
	if err != nil || !strings.Contains(string(rest), "event: bye") {
		t.Errorf("the stream of a session whose token was deleted: %v", err)
	}

	q := signIn(t, "dash-quin", "atoll-fleet-viewer")
	if status, _, h := q.ask(http.MethodPost, "/ui/logout", nil, q.own()...); status != http.StatusNoContent || !strings.Contains(h.Get("Set-Cookie"), "Max-Age=0") {
		t.Errorf("signing out: %d %v", status, h)
	}
	nobody := signIn(t, "dash-nora", "atoll-fleet-viewer")
	if _, err := shared.objects.Resource(api.GroupVersion.WithResource("grants")).Create(t.Context(), &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": api.GroupVersion.String(), "kind": "Grant", "metadata": map[string]any{"name": "dash-nora"},
		"spec": map[string]any{"role": "viewer", "selector": map[string]any{"matchLabels": map[string]any{"test": "nowhere"}}, "subjects": []any{map[string]any{"kind": "User", "name": "dash-nora"}}},
	}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a grant binds her", func() string {
		if status, body, _ := nobody.ask(http.MethodGet, "/ui/api/sites", nil); status != http.StatusOK || !strings.Contains(body, `"names":[]`) {
			return body
		}
		return ""
	})
	if status, _, _ := nobody.ask(http.MethodGet, "/ui/api/sites/dash-a", nil); status != http.StatusNotFound {
		t.Errorf("a site out of her grant: %d", status)
	}
}

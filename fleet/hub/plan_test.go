package hub_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/fleet/render/workcopy"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

// planUser asks for plans with one role.
type planUser struct{ gitURL, token string }

func newPlanUser(t *testing.T, name, role string) planUser {
	t.Helper()
	u := planUser{gitURL: userURL(t, name, role, "fleet")}
	u.token, _ = checktest.Must(url.Parse(u.gitURL)).User.Password()
	eventually(t, "the role of "+name, func() string {
		if code, body := call(t, shared.nobody, u.token, http.MethodPost, "/v1/plan", nil); code == http.StatusForbidden && role != "atoll-fleet-viewer" {
			return body
		}
		return ""
	})
	return u
}

// expect compares the plan, the findings or the refusal with want.
func (u planUser) expect(c *clone, trusted bool, want string) {
	c.t.Helper()
	code, text := call(c.t, shared.nobody, u.token, http.MethodPost, "/v1/plan",
		hubapi.NewPlan{Files: checktest.Must(workcopy.Pack(os.DirFS(c.dir))), Trusted: trusted})
	var plan hubapi.Plan
	if code == http.StatusOK {
		checktest.NoError(c.t, json.Unmarshal([]byte(text), &plan))
		if text = plan.Findings.Error(); plan.Plan != nil {
			text = plan.String() + plan.Rollout
		}
	}
	if text = fmt.Sprint(code, " ", text); !strings.Contains(text, want) {
		c.t.Errorf("no %q in\n%s", want, text)
	}
}

func TestAPlannerCannotPushOrDecrypt(t *testing.T) {
	planner, editor := newPlanUser(t, "plan-ci", "atoll-fleet-planner"), newPlanUser(t, "plan-editor", "atoll-fleet-editor")
	var key struct{ Recipient string }
	admin(t, http.MethodGet, "/v1/secrets/recipient", nil, &key)
	c := newClone(t)
	c.commit("a chart that depends on its secret", map[string]string{
		"fleet.yaml": "fleet: 1", "sites/s.yaml": "site: planned",
		"till/app.yaml": "valuesFiles: [secret.yaml]", "till/Chart.yaml": "apiVersion: v2\nname: till\nversion: 1.0.0",
		"till/secret.yaml":      string(checktest.Must(secrets.Encrypt([]byte("password: tulip-7431\n"), []string{key.Recipient}, ".*", time.Now()))),
		"till/templates/m.yaml": "{{ if hasPrefix \"tulip\" .Values.password }}{{ fail \"weak\" }}{{ end }}\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: till}",
	})
	refs := c.git("ls-remote", editor.gitURL)
	editor.expect(c, true, "the chart fails with the decrypted values")
	editor.expect(c, false, "something new")
	planner.expect(c, false, "something new")
	planner.expect(c, true, "403 ")
	newPlanUser(t, "plan-viewer", "atoll-fleet-viewer").expect(c, false, "--role atoll-fleet-planner")
	planUser{}.expect(c, false, "401 ")
	for _, args := range [][]string{{"push", planner.gitURL, "HEAD:refs/heads/other"}, {"ls-remote", planner.gitURL}} {
		if out, err := c.try(args...); err == nil || !strings.Contains(out, "403") {
			t.Errorf("git %s: %v\n%s", args[0], err, out)
		}
	}
	if _, stored := shared.hub.Sites().Remembered("planned"); stored || c.git("ls-remote", editor.gitURL) != refs {
		t.Error("a plan has created a site or moved a ref")
	}
}

func TestAnUntrustedPlanUsesNoCredential(t *testing.T) {
	const password = "only-for-pushes"
	planner, editor := newPlanUser(t, "fetch-ci", "atoll-fleet-planner"), newPlanUser(t, "fetch-editor", "atoll-fleet-editor")
	private, open := remotetest.New(t, password), remotetest.New(t, "")
	manifest := func(name string) string { return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + "}\n" }
	private.Push("pushed", "7.0.0", remotetest.Package(t, "pushed", "7.0.0", nil))
	private.Publish("listed", "7.0.0", remotetest.Package(t, "listed", "7.0.0", nil))
	private.Commit("base", map[string]string{"kustomization.yaml": "resources: [m.yaml]", "m.yaml": manifest("of-a-base")})
	packed := remotetest.Package(t, "packed", "7.0.0", nil)
	open.Publish("open", "7.0.0", remotetest.Package(t, "open", "7.0.0", nil))
	laptop := render.Renderer{Remote: fetch.New(fetch.Config{Dir: t.TempDir(), Hosts: func(context.Context) ([]fetch.Host, error) {
		return []fetch.Host{{Name: private.Host, CA: private.CA, Password: password}, {Name: open.Host, CA: open.CA}}, nil
	}})}
	branch := func(files map[string]string) *clone {
		c := newClone(t)
		c.write(files)
		c.write(map[string]string{"fleet.yaml": "fleet: 1", "sites/s.yaml": "site: planned"})
		if locked, findings := laptop.Lock(t.Context(), os.DirFS(c.dir), false); len(findings) == 0 { // an archive needs no lock
			c.write(map[string]string{render.LockFile: string(locked.Content)})
		}
		return c
	}
	configure := func(name string, o *remotetest.Origin) {
		hosts := shared.kube.CoreV1().Secrets(hub.SecretsNamespace)
		checktest.Must(hosts.Create(t.Context(), &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: name}, Type: "fleet.atoll.dev/host",
			StringData: map[string]string{"host": o.Host, "ca.crt": string(o.CA), "password": password},
		}, metav1.CreateOptions{}))
		t.Cleanup(func() { checktest.NoError(t, hosts.Delete(context.Background(), name, metav1.DeleteOptions{})) })
	}
	stored := func() []string {
		return slices.Concat(checktest.Must(filepath.Glob(shared.dir+"/archives/*")), checktest.Must(filepath.Glob(shared.dir+"/archives/*/*")))
	}

	public := branch(map[string]string{"a/app.yaml": "chart: {repository: '" + open.URL + "/charts', name: open, version: 7.0.0}"})
	before, requests := stored(), len(open.Logins())
	planner.expect(public, false, "is not a configured host and has no public address")
	if len(open.Logins()) != requests {
		t.Error("the hub has called an internal address")
	}
	configure("plan-open", open)
	planner.expect(public, false, "something new")
	if after := stored(); !slices.Equal(before, after) || strings.Join(open.Logins(), "") != "" {
		t.Errorf("stored before: %v, after: %v; logins: %q", before, after, open.Logins())
	}

	configure("plan-private", private)
	for name, files := range map[string]map[string]string{
		"a registry":   {"a/app.yaml": "chart: {repository: 'oci://" + private.Host + "/team', name: pushed, version: 7.0.0}"},
		"a repository": {"a/app.yaml": "chart: {repository: '" + private.URL + "/charts', name: listed, version: 7.0.0}"},
		"a base":       {"a/app.yaml": "{}", "a/kustomization.yaml": "resources: ['" + private.URL + "/git/base?ref=main']"},
		"a file":       {"a/app.yaml": "{}", "a/kustomization.yaml": "resources: ['" + private.Put("/m.yaml", []byte(manifest("of-a-file"))) + "']"},
		"an archive": {"a/app.yaml": fmt.Sprintf("engine: helm\narchive: {url: '%s', checksum: '%s', path: packed}",
			private.Put("/packed.tgz", packed), remotetest.Digest(packed))},
	} {
		c := branch(files)
		requests := len(private.Logins())
		planner.expect(c, false, "401")
		if logins := private.Logins()[requests:]; len(logins) == 0 || strings.Join(logins, "") != "" {
			t.Errorf("%s got the logins %q", name, logins)
		}
		editor.expect(c, true, "something new")
		requests = len(private.Logins())
		planner.expect(c, false, "something new")
		if len(private.Logins()) != requests {
			t.Errorf("%s is fetched again, although the hub has the content", name)
		}
	}
	if len(stored()) <= len(before) {
		t.Error("the test does not see the hub's store")
	}
}

func TestRequireBindsPushesAndLabels(t *testing.T) {
	c := fleetClone(t, "regina")
	add := func(name, region string) {
		checktest.Must(shared.objects.Resource(sitesResource).Create(t.Context(), site(name, map[string]any{"region": region, "loyal": "yes"}, nil), metav1.CreateOptions{}))
	}
	label := func(name, labels string) error {
		_, err := shared.objects.Resource(sitesResource).Patch(t.Context(), name, types.MergePatchType, []byte(`{"metadata":{"labels":`+labels+`}}`), metav1.PatchOptions{})
		return err
	}
	refused := func(what string, err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", what, err, want)
		}
	}
	add("req-oslo", "eu")
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "req-oslo", Labels: map[string]string{"region": "us"}}, &made)
	c.commit("inside", map[string]string{
		"loyal/app.yaml": "require: region=eu\ntargets: [{sites: loyal=yes}]\n", "loyal/m.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: loyal}\n",
	})
	release := c.release()
	eventually(t, "the site is assigned the app", func() string {
		if d, err := shared.hub.Sites().Desired(t.Context(), "req-oslo"); err != nil || d.Release != release {
			return fmt.Sprint(d, err)
		}
		return ""
	})
	const moved = "app loyal of req-oslo requires region=eu, and would run on req-oslo with "
	refused("another region", label("req-oslo", `{"region":"us"}`), moved+"region=us")
	refused("no region", label("req-oslo", `{"region":null}`), moved+"no label region")
	client := enrol.Client{URL: shared.url, Roots: shared.config.CAData}
	_, err := client.Enrol(t.Context(), checktest.Must(enrol.NewIdentity(shared.url)), enrol.Request{Token: made.Text, Node: "n1"})
	refused("a token's labels", err, moved+"region=us")
	checktest.NoError(t, label("req-oslo", `{"format":"large"}`))

	add("req-austin", "us")
	c.commit("another change", map[string]string{"loyal/m.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: loyal}\ndata: {a: b}\n"})
	if out := c.git("push", "hub", "main"); !strings.Contains(out, "is withheld from 1 site outside that (req-austin)") {
		t.Errorf("no warning of the new site:\n%s", out)
	}
	c.commit("a narrower region", map[string]string{"loyal/app.yaml": "require: region=uk\ntargets: [{sites: loyal=yes}]\n"})
	if out, err := c.try("push", "hub", "main"); err == nil || !strings.Contains(out, "its targets select 1 site outside that (req-oslo)") {
		t.Errorf("a push aimed outside: %v\n%s", err, out)
	}
}

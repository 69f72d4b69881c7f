package hub_test

import (
	"database/sql"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// clone is a working copy of somebody who may push.
type clone struct {
	t   *testing.T
	dir string
}

// userURL is the address of a repository for a new user with a role.
func userURL(t *testing.T, name, role, repository string) string {
	t.Helper()
	var made hubapi.MadeUserToken
	admin(t, http.MethodPost, "/v1/user-tokens", hubapi.NewUserToken{User: name}, &made)
	if role != "" {
		_, err := shared.kube.RbacV1().ClusterRoleBindings().Create(t.Context(), &rbacv1.ClusterRoleBinding{
			ObjectMeta: metav1.ObjectMeta{Name: name}, RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: role},
			Subjects: []rbacv1.Subject{{Kind: rbacv1.UserKind, APIGroup: rbacv1.GroupName, Name: name}},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
	}
	u, err := url.Parse(shared.url + "/git/" + repository)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(name, made.Token)
	return u.String()
}

func newClone(t *testing.T) *clone {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Fatal("git is missing: scripts/deps test")
	}
	c := &clone{t, t.TempDir()}
	c.git("init", "-q", "-b", "main")
	return c
}

func (c *clone) git(args ...string) string {
	c.t.Helper()
	out, err := c.try(args...)
	if err != nil {
		c.t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (c *clone) try(args ...string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), "git", args...)
	ca := filepath.Join(shared.dir, "server", "tls", "server-ca.crt")
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "HOME="+c.dir, "GIT_CONFIG_NOSYSTEM=1", "GIT_SSL_CAINFO="+ca, "GIT_TERMINAL_PROMPT=0",
		"GIT_AUTHOR_NAME=Ann", "GIT_AUTHOR_EMAIL=ann@example.com", "GIT_COMMITTER_NAME=Ann", "GIT_COMMITTER_EMAIL=ann@example.com")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// write replaces files; nothing as content removes one.
func (c *clone) write(files map[string]string) {
	c.t.Helper()
	for name, content := range files {
		path := filepath.Join(c.dir, name)
		if content == "" {
			if err := os.Remove(path); err != nil {
				c.t.Fatal(err)
			}
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			c.t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *clone) commit(message string, files map[string]string) {
	c.t.Helper()
	c.write(files)
	c.git("add", "-A")
	c.git("commit", "-q", "-m", message)
}

const configMap = `apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
  namespace: default
data:
  version: %q
  store: ${store}
`

const appYAML = `targets:
  - sites: push=yes
variables:
  store: {type: string, required: true}
`

// From a push to the state of the site, and back to the numbers that people see.
func TestPushReachesSites(t *testing.T) {
	dropEarlierSites(t)
	ctx := t.Context()
	for _, name := range []string{"push-a", "push-b"} {
		if _, err := shared.objects.Resource(sitesResource).Create(ctx, site(name, map[string]any{"push": "yes"}, map[string]any{"variables": map[string]any{"store": name}}), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "push-a"}, &made)
	online := open(t, enrolShop(t, "", made.Text))
	awaitPhase(t, "push-a", "Connected")

	c := fleetClone(t, "ann")
	c.commit("first\n\nwith a reason", map[string]string{
		"fleet.yaml": "fleet: 1\n", "shop/app.yaml": appYAML, "shop/config.yaml": fmt.Sprintf(configMap, "1"),
	})
	if out, err := c.try("push", "-o", "plan", "hub", "main"); err == nil || !strings.Contains(out, "remote: ") || strings.Contains(out, "Release ") {
		t.Fatalf("a plan: %v\n%s", err, out)
	}
	out := c.git("push", "hub", "main")
	first := between(out, "Release ", "\n")
	if !strings.HasPrefix(first, "r-0") || !strings.Contains(out, "shop") {
		t.Fatalf("the terminal says:\n%s", out)
	}
	awaitRelease(t, "push-a", first)
	d, err := online.now()
	if err != nil || d.Release != first || len(d.Apps) != 1 || d.Apps[0].Variables["store"] != "push-a" {
		t.Fatalf("the site was told %+v, %v", d, err)
	}
	if bundle := string(online.bundles[d.Apps[0].Bundle]); !strings.Contains(bundle, `"kind":"Bundle"`) || !strings.Contains(bundle, "settings") {
		t.Errorf("the bundle: %s", bundle)
	}
	rel, err := shared.objects.Resource(api.GroupVersion.WithResource("releases")).Get(ctx, first, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	spec := rel.Object["spec"].(map[string]any)
	if spec["title"] != "first" || spec["pushedBy"] != "ann" || spec["author"] != "Ann <ann@example.com>" || spec["commit"] != strings.TrimSpace(c.git("rev-parse", "HEAD")) {
		t.Errorf("the release: %v", spec)
	}
	eventually(t, "numbers", func() string {
		app, err := shared.objects.Resource(api.GroupVersion.WithResource("apps")).Get(ctx, "shop", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		n, _, _ := unstructured.NestedInt64(app.Object, "status", "sites", "ready")
		rel, err := shared.objects.Resource(api.GroupVersion.WithResource("releases")).Get(ctx, first, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		sites, _, _ := unstructured.NestedInt64(rel.Object, "status", "active")
		if n != 1 || sites < 1 {
			return fmt.Sprintf("app %v, release %v", app.Object["status"], rel.Object["status"])
		}
		return ""
	})

	if status, body := call(t, shared.http, "", http.MethodGet, "/metrics", nil); status != 200 || !strings.Contains(body, `atoll_hub_sites{phase="Connected"}`) || !strings.Contains(body, `atoll_hub_pushes_total{result="accepted"} `) {
		t.Errorf("metrics: %d", status)
	}

	// A broken commit is refused with file and line; nothing changes.
	c.commit("broken", map[string]string{"typo/app.yaml": "tragets: []\n", "shop/config.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: settings\n  nonsense: true\n"})
	out, err = c.try("push", "hub", "main")
	if err == nil || !strings.Contains(out, "shop/config.yaml:5") || !strings.Contains(out, "typo/app.yaml:1") || releaseOf("push-a", t) != first {
		t.Errorf("a broken push: %v\n%s", err, out)
	}
	c.git("reset", "-q", "--hard", "HEAD~1")

	// A site that turns out badly says why, where people look.
	online.mu.Lock()
	online.sick["shop"] = "image cannot be pulled"
	online.mu.Unlock()
	c.commit("second", map[string]string{"shop/config.yaml": fmt.Sprintf(configMap, "2")})
	forgetRelease(t)
	second := between(c.git("push", "hub", "main"), "Release ", "\n")
	if second <= first {
		t.Fatalf("the release after %s is %s", first, second)
	}
	eventually(t, "a sick app", func() string {
		if m := fmt.Sprint(status(t, "push-a")["message"]); m != "shop: image cannot be pulled" {
			return m
		}
		return ""
	})
	if st := status(t, "push-a"); st["desired"] != second || st["current"] != first {
		t.Errorf("status: %v", st)
	}

	// The site that was away gets the newest when it comes, and one that gets the label later gets the app.
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "push-b"}, &made)
	open(t, enrolShop(t, "", made.Text))
	awaitRelease(t, "push-b", second)

	// Sites in the repository are sites of the hub.
	c.commit("third", map[string]string{"sites/more.yaml": "site: push-c\nlabels: {push: \"yes\"}\nvariables: {store: push-c}\ntimeZone: Europe/Berlin\nnetwork: {bytesPerSecond: 64000}\n"})
	third := between(c.git("push", "hub", "main"), "Release ", "\n")
	eventually(t, "a declared site", func() string {
		o, err := shared.objects.Resource(sitesResource).Get(ctx, "push-c", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if zone, _, _ := unstructured.NestedString(o.Object, "spec", "timeZone"); zone != "Europe/Berlin" || o.GetLabels()["push"] != "yes" {
			return fmt.Sprint(o.Object)
		}
		if rate, _, _ := unstructured.NestedInt64(o.Object, "spec", "network", "bytesPerSecond"); rate != 64000 {
			return fmt.Sprint(o.Object)
		}
		if desired := status(t, "push-c")["desired"]; desired != third {
			return fmt.Sprint("desired ", desired)
		}
		return ""
	})

	// Who may not, cannot.
	for _, row := range []struct{ name, role string }{{"eve", ""}, {"viewer", "atoll-fleet-viewer"}} {
		address := userURL(t, row.name, row.role, "fleet")
		if out, err := c.try("push", address, "main:other"); err == nil {
			t.Errorf("%s pushed:\n%s", row.name, out)
		}
		if _, err := c.try("ls-remote", address); (err == nil) != (row.role != "") {
			t.Errorf("%s reads: %v", row.name, err)
		}
	}
}

// forgetRelease sets the count of releases back by one, as in a hub that was restored from a backup during which somebody pushed.
func forgetRelease(t *testing.T) {
	t.Helper()
	forget(t, `UPDATE counters SET value = value - 1 WHERE name = 'release'`)
}

// forget changes the hub's rows under its hands.
func forget(t *testing.T, query string) {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(shared.dir, "sites.db")+"?_pragma=busy_timeout(30000)")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.ExecContext(t.Context(), query); err != nil {
		t.Fatal(err)
	}
}

func between(text, after, before string) string {
	_, rest, _ := strings.Cut(text, after)
	found, _, _ := strings.Cut(rest, before)
	return strings.TrimSpace(found)
}

func releaseOf(name string, t *testing.T) string {
	t.Helper()
	current, _ := status(t, name)["current"].(string)
	return current
}

func awaitRelease(t *testing.T, name, release string) {
	t.Helper()
	eventually(t, name+" at "+release, func() string {
		if got := releaseOf(name, t); got != release {
			return fmt.Sprintf("it is at %q: %v", got, status(t, name))
		}
		return ""
	})
}

// Whoever looks at the branch between a push and its release makes the release; the push does not make another one.
func TestOneReleaseOfACommit(t *testing.T) {
	c := fleetClone(t, "once")
	c.commit("once", map[string]string{"apps/once/app.yaml": "targets: [{sites: once=yes}]\n", "apps/once/settings.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: once, namespace: default}\n"})
	release := c.release()
	var out strings.Builder
	if err := shared.hub.Pushed(t.Context(), strings.TrimSpace(c.git("rev-parse", "HEAD")), &out); err != nil || !strings.Contains(out.String(), release) {
		t.Errorf("%q instead of %s, %v", out.String(), release, err)
	}
}

// A branch is reviewed by its plan; without being asked, the hub keeps it whatever it holds.
func TestAPlanOfAnotherBranch(t *testing.T) {
	makeSite(t, "branch-a", "branch")
	c := fleetClone(t, "bea")
	plan := func(ref, want string) {
		t.Helper()
		if out, err := c.try("push", "-o", "plan", "hub", "main:"+ref); err == nil || !strings.Contains(out, want) || c.git("ls-remote", "hub", ref) != "" {
			t.Errorf("%s: %v, want %q and no ref:\n%s", ref, err, want, out)
		}
	}
	c.commit("feature", map[string]string{"feature/app.yaml": "targets: [{sites: region=branch}]\n", "feature/m.yaml": keptMap("feature", "new")})
	plan("refs/heads/feature", " of them when they are back")
	plan("refs/tags/feature", "nothing to plan")
	c.commit("broken", map[string]string{"feature/app.yaml": "tragets: []\n"})
	plan("refs/heads/feature", "feature/app.yaml:1")
	c.git("push", "hub", "main:refs/heads/feature")
}

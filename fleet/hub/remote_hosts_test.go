package hub_test

import (
	"context"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
)

func TestPushWithAPrivateChart(t *testing.T) {
	const password = "only-for-this-host"
	o := remotetest.New(t, password)
	o.Push("menu", "1.0.0", remotetest.Package(t, "menu", "1.0.0", nil))
	c, to := newClone(t), userURL(t, "locker", "cluster-admin", "fleet")
	plan := func(want string) {
		t.Helper()
		out, _ := c.try("push", "-o", "plan", to, "HEAD:refs/heads/by-reference") // a plan is never accepted
		if !strings.Contains(out, want) || strings.Contains(out+shared.logs.String(), password) {
			t.Fatalf("want %q, and no password here or in the log:\n%s", want, out)
		}
	}
	c.commit("a chart", map[string]string{
		"fleet.yaml": "fleet: 1", "sites/s.yaml": "site: by-reference",
		"menu/app.yaml": "chart: {repository: 'oci://" + o.Host + "/team', name: menu, version: ^1}",
	})
	plan("run `atoll fleet lock` and commit fleet.lock")

	laptop := render.Renderer{Remote: fetch.New(fetch.Config{Dir: t.TempDir(), Hosts: func(context.Context) ([]fetch.Host, error) {
		return []fetch.Host{{Name: o.Host, CA: o.CA, Password: password}}, nil
	}})}
	locked, findings := laptop.Lock(t.Context(), os.DirFS(c.dir), false)
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	c.commit("lock", map[string]string{render.LockFile: string(locked.Content)})
	plan("has a private CA, add the CA for that host at the hub, in a Secret of type fleet.atoll.dev/host")

	secrets := shared.kube.CoreV1().Secrets(hub.SecretsNamespace)
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "registry"}, Type: "fleet.atoll.dev/host"}
	configure := func(passwordKey string) {
		t.Helper()
		secret.StringData = map[string]string{"host": o.Host, "ca.crt": string(o.CA), passwordKey: password + "\n"}
		if _, err := secrets.Create(t.Context(), secret, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	remove := func() {
		t.Helper()
		if err := secrets.Delete(t.Context(), secret.Name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	configure("token")
	plan(`Secret atoll-fleet/registry: "token" is not one of the keys`)
	remove()
	configure("password")
	plan("something new")
	remove()
	o.Close()
	plan("something new")
}

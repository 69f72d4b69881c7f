package hub_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
)

func TestUnusedChartsGo(t *testing.T) {
	o := remotetest.New(t, "")
	secrets := shared.kube.CoreV1().Secrets(hub.SecretsNamespace)
	secret := &corev1.Secret{Type: "fleet.atoll.dev/host", StringData: map[string]string{"host": o.Host, "ca.crt": string(o.CA)}}
	secret.Name = "unused-charts"
	if _, err := secrets.Create(t.Context(), secret, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = secrets.Delete(context.Background(), secret.Name, metav1.DeleteOptions{}) })
	laptop := render.Renderer{Remote: fetch.New(fetch.Config{Dir: t.TempDir(), Hosts: func(context.Context) ([]fetch.Host, error) {
		return []fetch.Host{{Name: o.Host, CA: o.CA}}, nil
	}})}
	joinShop(t, "charts-pinned", "charts")
	makeSite(t, "charts-follows", "charts")
	c := fleetClone(t, "collector")
	var files, releases []string
	for _, version := range []string{"1.0.0", "2.0.0", "3.0.0", "4.0.0"} {
		chart := remotetest.Package(t, "collected", version, nil)
		o.Push("collected", version, chart)
		c.write(map[string]string{"collected/app.yaml": "chart: {repository: 'oci://" + o.Host + "/team', name: collected, version: " + version + "}"})
		locked, findings := laptop.Lock(t.Context(), os.DirFS(c.dir), false)
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		c.commit(version, map[string]string{render.LockFile: string(locked.Content)})
		releases = append(releases, awaitRollout(t, c.release(), api.RolloutDone).Name)
		files = append(files, filepath.Join(shared.dir, "archives", "remote", strings.Replace(remotetest.Digest(chart), "sha256:", "blob-", 1)))
	}
	pin := func(release string) {
		patchSite(t, "charts-pinned", `{"spec":{"pin":"`+release+`"}}`)
		awaitRelease(t, "charts-pinned", release)
	}
	collect := func(after time.Duration, newest int, want ...bool) {
		t.Helper()
		_, err := shared.hub.CollectFetched(t.Context(), time.Now().Add(after), newest)
		var kept []bool
		for _, file := range files {
			_, missing := os.Stat(file)
			kept = append(kept, missing == nil)
		}
		if err != nil || !slices.Equal(kept, want) {
			t.Fatalf("after %s, with the newest %d releases: kept %v, want %v: %v", after, newest, kept, want, err)
		}
	}
	const month = 30 * 24 * time.Hour
	pin(releases[0])
	collect(0, 1, true, true, true, true)
	collect(month, 3, true, true, true, true)
	collect(month, 1, true, false, true, true) // pinned, unused, an undo's target, newest
	pin(releases[1])                           // the release still works
}

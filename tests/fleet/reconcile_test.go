package fleet_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// fetchFromLAN requests a URL of the lab from outside its nodes, on a new connection, and returns the body of a 200.
func fetchFromLAN(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	body, err := checktest.Body((&http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}).Do(request))
	return strings.TrimSpace(body), err
}

// watchFromLAN requests ports ten times a second until the returned function is called, which fails the test if any
// request has failed.
func watchFromLAN(t *testing.T, node *lab.Node, during string, ports ...int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	answered, failures := 0, map[string]int{}
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			for _, port := range ports {
				if _, err := fetchFromLAN(ctx, fmt.Sprintf("http://%s:%d/", node.Address(), port)); err == nil {
					answered++
				} else if ctx.Err() == nil {
					failures[err.Error()]++
				}
			}
		}
	})
	return func() {
		t.Helper()
		cancel()
		wg.Wait()
		t.Logf("during %s, %d requests from the LAN were answered", during, answered)
		if answered == 0 || len(failures) > 0 {
			t.Errorf("during %s, requests failed: %v", during, slices.Collect(maps.Keys(failures)))
		}
	}
}

// servedApp is one replica of the test image behind a LoadBalancer Service. The string fields hold YAML flow keys.
type servedApp struct {
	name, kind, service string
	port, nodePort      int
	spec, env, claim    string
	settings            string // the data of a ConfigMap that the container reads as its environment
}

func (a servedApp) manifests() string {
	var claim, volume, mount string
	if a.claim != "" {
		claim = fmt.Sprintf("{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s, annotations: {fleet.atoll.dev/force: enabled}}, spec: {%s}}\n---\n", a.name, a.claim)
		volume, mount = fmt.Sprintf("{name: data, persistentVolumeClaim: {claimName: %s}}", a.name), "{name: data, mountPath: /data}"
	}
	return claim + fmt.Sprintf(`{apiVersion: v1, kind: ConfigMap, metadata: {name: %[1]s}, data: {%[2]s}}
---
{apiVersion: v1, kind: Service, metadata: {name: %[3]s}, spec: {type: LoadBalancer, selector: {app: %[1]s}, ports: [{port: %[4]d, nodePort: %[5]d, targetPort: 8080}]}}
---
apiVersion: apps/v1
kind: %[6]s
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  %[7]s
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [%[8]s]
      containers:
        - name: main
          image: registry.atoll.test/hello:1
          env: [%[10]s]
          envFrom: [{configMapRef: {name: %[1]s}}]
          readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1}
          volumeMounts: [%[9]s]
`, a.name, a.settings, a.service, a.port, a.nodePort, a.kind, a.spec, volume, mount, a.env)
}

// reconciledSite is a one-node site with its hub.
type reconciledSite struct {
	t    *testing.T
	node *lab.Node
	hub  *hubProcess
	repo *worktree
}

const reconciledName = "store-1"

func (s reconciledSite) push(message string, files map[string]string, apps ...servedApp) {
	s.t.Helper()
	for _, a := range apps {
		files["apps/"+a.name+"/objects.yaml"] = a.manifests()
	}
	s.repo.commit(message, files)
	s.repo.push()
}

// answers waits until a port of the node answers a path with a text.
func (s reconciledSite) answers(port int, path, want string) {
	s.t.Helper()
	url := fmt.Sprintf("http://%s:%d%s", s.node.Address(), port, path)
	eventually(s.t, 3*time.Minute, url, func() error {
		if got, err := fetchFromLAN(s.t.Context(), url); err != nil || got != want {
			why, _ := s.hub.ask("fleet", "why", reconciledName)
			return fmt.Errorf("%q, want %q: %w; %s", got, want, err, why)
		}
		return nil
	})
}

// explains waits until `atoll fleet why` has all parts in its answer about an app, or about the site if app is empty.
func (s reconciledSite) explains(app string, parts ...string) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, "atoll fleet why", func() error {
		why, err := s.hub.ask("fleet", "why", reconciledName, "--app="+app)
		for _, part := range parts {
			if err != nil || !strings.Contains(why, part) {
				return fmt.Errorf("no %q in %q: %w", part, why, err)
			}
		}
		s.t.Log(why)
		return nil
	})
}

// Releases that need more than server-side apply, as a client of the site sees them. The apps share the three pushes.
// The site reaches its hub only through a proxy, which saves that scenario a lab of its own.
func TestReconciliation(t *testing.T) {
	tier.Full(t, 2*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), RestartAfter: time.Second})
	h := hubInLab(t, l)
	h.start()
	s := reconciledSite{t, l.Site(1).Node(1), h, newWorktree(h, "ann")}
	version := func(v string) string { return fmt.Sprintf("{name: VERSION, value: %q}", v) }
	claim := func(mode, size string) string {
		return fmt.Sprintf("accessModes: [%s], resources: {requests: {storage: %s}}", mode, size)
	}
	journal := servedApp{name: "journal", kind: "StatefulSet", service: "journal", port: 8101, nodePort: 30101, env: version("1")}
	till := servedApp{name: "till", kind: "Deployment", service: "till", port: 8102, nodePort: 30102, settings: `VAT: "19"`}
	photos := servedApp{name: "photos", kind: "Deployment", service: "photos", port: 8103, nodePort: 30103, env: version("1"), claim: claim("ReadWriteOnce", "10Mi")}
	sales := servedApp{name: "sales", kind: "Deployment", service: "sales", port: 8104, nodePort: 30104, claim: claim("ReadWriteOnce", "10Mi")}
	files := map[string]string{
		"fleet.yaml":              "fleet: 1\nstrategy: {progressDeadline: 30s}\n",
		"apps/nightly/claim.yaml": "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: exports}, spec: {" + claim("ReadWriteOnce", "10Mi") + "}}\n",
	}
	all := []string{"journal", "till", "photos", "sales", "nightly"}
	for _, name := range all {
		files["apps/"+name+"/app.yaml"] = ""
	}
	const password = "correct-horse-battery-4711"
	path := filepath.Join(s.repo.dir, "apps/nightly/secret.yaml")
	s.repo.commit("the apps", files)
	manifest := "apiVersion: v1\nkind: Secret\nmetadata: {name: nightly, namespace: default}\nstringData: {password: " + password + "}\n"
	noError(t, os.WriteFile(path, []byte(manifest), 0o600))
	h.atoll("fleet", "secret", "encrypt", path)
	s.push("first", files, journal, till, photos, sales)
	enrolBehindAProxy(t, l, h, reconciledName)
	s.explains("", "it runs r-000001") // with a claim that no pod uses
	for _, a := range []servedApp{photos, sales} {
		s.answers(a.port, "/write?path=/data/x&data=kept", "ok")
	}

	// A bad pod template, a bad ConfigMap, an Ingress that cannot be served, and three ordinary steps in one app.
	journal.env = version("2") + `, {name: UNHEALTHY, value: "1"}`
	till.settings = `VAT: "21", UNHEALTHY: "1"`
	photos.env, photos.spec, photos.service, photos.claim = version("2"), "strategy: {type: Recreate}", "pictures", claim("ReadWriteOnce", "20Mi")
	s.push("second", map[string]string{
		"apps/portal/app.yaml":     "",
		"apps/portal/ingress.yaml": "{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: portal}, spec: {defaultBackend: {service: {name: till, port: {number: 81}}}}}\n",
	}, journal, till, photos)
	const probe = "container main does not pass its readiness probe (GET /healthz on port 8080)"
	s.explains("", "journal: rolled back: StatefulSet/default/journal: "+probe, "till: rolled back: Deployment/default/till: "+probe,
		"portal: Ingress/default/portal: not served: the Service default/till has no such TCP port: 81")
	s.answers(journal.port, "/env?name=VERSION", "1")
	s.answers(till.port, "/env?name=VAT", "19")
	s.explains("photos", "it runs r-000002")
	s.answers(photos.port, "/env?name=VERSION", "2")
	s.answers(photos.nodePort, "/read?path=/data/x", "kept")
	if size, err := onNode(t, s.node, "atoll", "kubectl", "get", "pvc", "photos", "-o", "jsonpath={.status.capacity.storage}"); err != nil || size != "20Mi" {
		t.Errorf("the claim has %q, %v", size, err)
	}
	got, err := onNode(t, s.node, "atoll", "kubectl", "get", "secret", "nightly", "-o", "go-template={{base64decode .data.password}}")
	if err != nil || got != password {
		t.Errorf("the secret on the site: %q, %v", got, err)
	}

	// The fixes arrive, and a claim that may be deleted is recreated under its running pod.
	journal.env, till.settings, sales.claim = version("3"), `VAT: "21"`, claim("ReadWriteOncePod", "10Mi")
	s.repo.git("rm", "-rq", "apps/portal")
	s.push("third", map[string]string{"apps/sales/app.yaml": "guards: {allowDelete: [PersistentVolumeClaim]}\n"}, journal, till, sales)
	s.explains("", "it runs r-000003")
	s.answers(journal.port, "/env?name=VERSION", "3")
	s.answers(till.port, "/env?name=VAT", "21")
	if _, err := fetchFromLAN(t.Context(), fmt.Sprintf("http://%s:%d/read?path=/data/x", s.node.Address(), sales.port)); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("the new claim is not an empty volume: %v", err)
	}
}

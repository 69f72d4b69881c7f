package controller_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime/schema"
)

// applyPriorities returns pairs of a URL and its answer. The priorities lie on both sides of each rule's length.
func applyPriorities(r *rig) (want []string) {
	r.echo("plain", "stated")
	for i, row := range []struct {
		plain, stated string
		priority      int
		winner        string
	}{
		{"HOST Prefix /api", "HOST Prefix /", 1, "plain"},
		{"HOST Prefix /api", "HOST Prefix /", -1, "plain"},
		{"HOST Prefix /api", "HOST Prefix /", 37, "plain"},
		{"HOST Prefix /api", "HOST Prefix /", 39, "stated"},
		{"HOST Exact /api", "HOST Prefix /", 31, "plain"},
		{"HOST Exact /api", "HOST Prefix /", 33, "stated"},
		{"HOST Prefix /", "HOST Prefix /api", 10, "plain"},
		{"HOST Prefix /", "HOST Prefix /api", 0, "stated"},
		{"HOST Prefix /api", "HOST Prefix /api", 1, "plain"},
		{"HOST Prefix /api", "HOST Prefix /api", 100, "stated"},
		{"HOST Prefix /api", "WILD Prefix /", 1, "plain"},
		{"HOST Prefix /api", "WILD Prefix /", 100, "stated"},
		{"WILD Prefix /api", "HOST Prefix /", 1, "plain"},
		{"WILD Prefix /api", "HOST Prefix /", 37, "plain"},
		{"WILD Prefix /api", "HOST Prefix /", 39, "stated"},
	} {
		domain := fmt.Sprintf(".%c.test", 'a'+i)
		hosts := strings.NewReplacer("HOST", "x"+domain, "WILD", "*"+domain)
		r.apply(ingress(fmt.Sprint("plain", i), "", "", hosts.Replace(row.plain)+" plain"),
			ingress(fmt.Sprint("stated", i), fmt.Sprintf(`t/router.priority: "%d"`, row.priority), "", hosts.Replace(row.stated)+" stated"))
		want = append(want, "http://x"+domain+"/api", row.winner+" /api")
	}
	r.apply(ingress("any-host", `t/router.Priority: "1000"`, "", "- Prefix /api/all stated"))
	return append(want, "http://x.a.test/api/all", "stated /api/all", "http://x.a.test/other", "stated /other")
}

func TestPriorities(t *testing.T) {
	r := newRig(t)
	r.answers(applyPriorities(r)...)
	r.hasEvent("stated8", "NotServed", "already belongs to Ingress shop/plain8")
	r.hasEvent("plain9", "NotServed", "already belongs to Ingress shop/stated9")
	r.hasEvent("stated6", "PathHidden", "x.g.test/api gets no request: its priority is 10, and / of Ingress shop/plain6 has 35")

	r.apply(ingress("office", `t/router.priority: "10", n/allowlist-source-range: 10.0.0.0/8`, "", "x.g.test Prefix /office plain"))
	r.answers("http://x.g.test/office", "403", "http://x.g.test/", "plain /")
	r.hasEvent("office", "PathHidden", "only because it restricts access")

	// Among themselves, paths without the annotation still follow the Ingress API.
	r.echo("exact")
	r.apply(ingress("api", "", "", "*.z.test Prefix /api plain", "x.z.test Prefix /api plain", "x.z.test Exact /api exact"))
	r.answers("http://x.z.test/api", "exact /api")
}

// TestPrioritiesInTraefik gives the same Ingresses to Traefik's own provider.
func TestPrioritiesInTraefik(t *testing.T) {
	binary := os.Getenv("ATOLL_TRAEFIK")
	if binary == "" {
		t.Skip("runs if ATOLL_TRAEFIK names Traefik's binary, as in scripts/soak")
	}
	r := newRig(t)
	want := applyPriorities(r)
	api := httptest.NewServer(http.HandlerFunc(r.serveLists))
	t.Cleanup(api.Close)
	free := httptest.NewUnstartedServer(nil)
	address := free.Listener.Addr().String()
	free.Close()
	traefik := exec.CommandContext(t.Context(), binary, "--global.checkNewVersion=false", "--global.sendAnonymousUsage=false",
		"--entryPoints.web.address="+address, "--providers.kubernetesIngress.endpoint="+api.URL)
	traefik.Env, traefik.Stdout, traefik.Stderr = []string{"KUBE_FEATURE_WatchListClient=false"}, t.Output(), t.Output()
	must(t, traefik.Start())
	t.Cleanup(func() { _ = traefik.Wait() }) // killed when the test ends
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}}}
	r.eventually("Traefik's answers", func() (err error) {
		for pair := range slices.Chunk(want, 2) {
			if got := answer(client.Get(pair[0])); got != pair[1] {
				err = errors.Join(err, fmt.Errorf("%s: got %q, want %q", pair[0], got, pair[1]))
			}
		}
		return err
	})
}

// serveLists is as much of an API server as informers need for objects that do not change.
func (r *rig) serveLists(w http.ResponseWriter, req *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if req.FormValue("watch") != "" {
		_ = http.NewResponseController(w).Flush()
		<-req.Context().Done()
		return
	}
	resource := path.Base(req.URL.Path)
	kind := map[string]schema.GroupVersionKind{
		"ingresses":      {Group: "networking.k8s.io", Version: "v1", Kind: "Ingress"},
		"endpointslices": {Group: "discovery.k8s.io", Version: "v1", Kind: "EndpointSlice"},
		"services":       {Version: "v1", Kind: "Service"},
	}[resource]
	if list, err := r.api.Tracker().List(kind.GroupVersion().WithResource(resource), kind, ""); err == nil {
		_ = json.NewEncoder(w).Encode(list)
	} else {
		_, _ = fmt.Fprint(w, "{}")
	}
}

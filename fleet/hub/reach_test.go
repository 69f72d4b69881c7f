package hub_test

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/link/reach"
)

var grantsResource = api.GroupVersion.WithResource("grants")

// userToken makes a token, and with a role a grant; the grant is in force when it returns.
func userToken(t *testing.T, name, role, region string) hubapi.MadeUserToken {
	t.Helper()
	if role != "" {
		spec := map[string]any{"role": role, "subjects": []any{map[string]any{"kind": "User", "name": name}}}
		if region != "" {
			spec["selector"] = map[string]any{"matchLabels": map[string]any{"region": region}}
		}
		g := &unstructured.Unstructured{Object: map[string]any{"apiVersion": api.GroupVersion.String(), "kind": "Grant", "metadata": map[string]any{"name": name}, "spec": spec}}
		if _, err := shared.objects.Resource(grantsResource).Create(t.Context(), g, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = shared.objects.Resource(grantsResource).Delete(context.WithoutCancel(t.Context()), name, metav1.DeleteOptions{})
		})
	}
	var made hubapi.MadeUserToken
	admin(t, http.MethodPost, "/v1/user-tokens", hubapi.NewUserToken{User: name}, &made)
	if role != "" {
		eventually(t, "the grant of "+name, func() string {
			if status, body := call(t, shared.nobody, made.Token, http.MethodGet, "/apis/inventory.atoll.dev/v1alpha1/sites", nil); status != http.StatusOK {
				return body
			}
			return ""
		})
	}
	return made
}

// as returns a client of the hub's API with a token.
func as(t *testing.T, token string) dynamic.Interface {
	t.Helper()
	config := rest.AnonymousClientConfig(shared.config)
	config.BearerToken, config.QPS = token, -1
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func makeSite(t *testing.T, name, region string) {
	t.Helper()
	dropEarlierSites(t)
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site(name, map[string]any{"region": region}, nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = shared.objects.Resource(sitesResource).Delete(context.WithoutCancel(t.Context()), name, metav1.DeleteOptions{})
	})
}

// People see and change the sites of their grants, and no others, by whatever way they ask.
func TestGrantsBindPeopleToSites(t *testing.T) {
	makeSite(t, "g-south", "g-south")
	makeSite(t, "g-north", "g-north")
	names := func(list *unstructured.UnstructuredList) (out []string) {
		for i := range list.Items {
			out = append(out, list.Items[i].GetName())
		}
		return out
	}
	vera := userToken(t, "g-vera", "viewer", "g-south")
	look := as(t, vera.Token).Resource(sitesResource)
	list, err := look.List(t.Context(), metav1.ListOptions{Limit: 1})
	if err != nil || fmt.Sprint(names(list)) != "[g-south]" {
		t.Errorf("list: %v, %v", list, err)
	}
	watch, err := look.Watch(t.Context(), metav1.ListOptions{ResourceVersion: list.GetResourceVersion()})
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Stop()
	if _, err := look.Get(t.Context(), "g-north", metav1.GetOptions{}); err == nil {
		t.Error("a viewer of the south reads a site of the north")
	}
	patch := func(client dynamic.Interface, name, body string) error {
		_, err := client.Resource(sitesResource).Patch(t.Context(), name, "application/merge-patch+json", []byte(body), metav1.PatchOptions{})
		return err
	}
	if err := patch(as(t, vera.Token), "g-south", `{"spec":{"suspend":true}}`); err == nil {
		t.Error("a viewer changes a site")
	}
	olaf := userToken(t, "g-olaf", "operator", "g-south")
	if err := patch(as(t, olaf.Token), "g-south", `{"spec":{"suspend":true}}`); err != nil {
		t.Errorf("an operator: %v", err)
	}
	for name, body := range map[string]string{"g-north": `{"spec":{"suspend":true}}`, "g-south": `{"metadata":{"labels":{"region":"g-north"}}}`} {
		if err := patch(as(t, olaf.Token), name, body); err == nil {
			t.Errorf("an operator of the south changes %s with %s", name, body)
		}
	}
	for _, path := range []string{"/v1/sites/g-north/apps", "/v1/sites/unknown/apps", "/v1/fleet/why?site=g-north", "/v1/releases/newest/rendered?site=g-north", "/git/fleet/info/refs?service=git-receive-pack", "/v1/user-tokens"} {
		if status, body := call(t, shared.nobody, olaf.Token, http.MethodGet, path, nil); status != http.StatusForbidden {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
	status, body := call(t, shared.nobody, vera.Token, http.MethodGet, "/v1/status", nil)
	var st hubapi.Status
	if err := json.Unmarshal([]byte(body), &st); err != nil || status != http.StatusOK || st.Total != 1 {
		t.Errorf("status: %d %s", status, body)
	}
	// What changes comes to those who may see it, and a grant that goes ends the watch.
	if err := patch(shared.objects, "g-north", `{"metadata":{"labels":{"x":"y"}}}`); err != nil {
		t.Fatal(err)
	}
	select {
	case e := <-watch.ResultChan():
		if o, ok := e.Object.(*unstructured.Unstructured); !ok || o.GetName() != "g-south" {
			t.Errorf("the watch tells %v", e)
		}
	case <-time.After(30 * time.Second):
		t.Error("the watch tells nothing")
	}
	if err := shared.objects.Resource(grantsResource).Delete(t.Context(), "g-vera", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	for deadline := time.After(30 * time.Second); ; {
		select {
		case e, ok := <-watch.ResultChan():
			if o, is := e.Object.(*unstructured.Unstructured); ok && is && o.GetName() != "g-south" && e.Type != "ERROR" {
				t.Errorf("the watch tells %v", e)
			}
			if !ok {
				return
			}
		case <-deadline:
			t.Fatal("a watch goes on whose grant is gone")
		}
	}
}

// copied is how much a connection brings in one go.
const copied = 64 << 20

// kubeAPI stands for the API server of a site and notes what it is asked.
type kubeAPI struct {
	*httptest.Server
	mu   sync.Mutex
	asks []http.Header
}

func newKubeAPI(t *testing.T) *kubeAPI {
	t.Helper()
	k := &kubeAPI{}
	mux := http.NewServeMux()
	note := func(r *http.Request) {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.asks = append(k.asks, r.Header.Clone())
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		note(r)
		w.Header().Set("Set-Cookie", "session=evil")
		fmt.Fprintf(w, "%s %s as %s", r.Method, r.URL.RequestURI(), r.Header.Get("Impersonate-User"))
	})
	mux.HandleFunc("/log", func(w http.ResponseWriter, r *http.Request) {
		note(r)
		for {
			if _, err := fmt.Fprintln(w, "line"); err != nil {
				return
			}
			_ = http.NewResponseController(w).Flush()
			select {
			case <-r.Context().Done():
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	})
	mux.HandleFunc("/exec", func(w http.ResponseWriter, r *http.Request) {
		note(r)
		conn, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
		_, _ = io.Copy(conn, rw)
	})
	mux.HandleFunc("/cp", func(w http.ResponseWriter, r *http.Request) {
		conn, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
		data := make([]byte, 32<<10)
		for sent := 0; sent < copied; sent += len(data) {
			if _, err := conn.Write(data); err != nil {
				t.Errorf("after %d bytes: %v", sent, err)
				return
			}
		}
		_, _ = rw.ReadByte() // until the other side has it all
	})
	k.Server = httptest.NewTLSServer(mux)
	t.Cleanup(k.Server.CloseClientConnections)
	return k
}

func (k *kubeAPI) last() http.Header {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.asks) == 0 {
		return nil
	}
	return k.asks[len(k.asks)-1]
}

// reachable lets a site in whose API is there.
func reachable(t *testing.T, name, region string, most access.Role) *kubeAPI {
	t.Helper()
	makeSite(t, name, region)
	k := newKubeAPI(t)
	h, err := reach.NewSite(reach.SiteConfig{
		Kube: &rest.Config{Host: k.URL, TLSClientConfig: rest.TLSClientConfig{CAData: pemOf(k.Certificate())}}, Most: most, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
	openWith(t, enrolShop(t, "", made.Text), func(mux *http.ServeMux) { mux.Handle(wire.PathReach+"/", h) })
	awaitPhase(t, name, "Connected")
	return k
}

func pemOf(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
}

// ask sends a request to a site through the hub.
func ask(t *testing.T, token, method, path string, header http.Header) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, shared.url+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, values := range header {
		r.Header[name] = values
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	client := *shared.nobody
	client.Timeout = 0
	answer, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = answer.Body.Close() })
	return answer
}

func bodyOf(t *testing.T, answer *http.Response) string {
	t.Helper()
	data, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestReach(t *testing.T) {
	k := reachable(t, "reach-south", "r-south", access.Admin)
	makeSite(t, "reach-north", "r-north")
	vera, olaf := userToken(t, "r-vera", "viewer", "r-south"), userToken(t, "r-olaf", "operator", "r-south")
	nobody := userToken(t, "r-nobody", "", "")

	t.Run("the caller is named to the site, with the group of his role", func(t *testing.T) {
		for token, want := range map[string]string{vera.Token: "r-vera viewer", olaf.Token: "r-olaf operator"} {
			answer := ask(t, token, http.MethodGet, "/sites/reach-south/k8s/api/v1/pods?limit=5&x=a%2Fb", nil)
			user, role, _ := strings.Cut(want, " ")
			if got := bodyOf(t, answer); got != "GET /api/v1/pods?limit=5&x=a%2Fb as "+user {
				t.Errorf("%d %s", answer.StatusCode, got)
			}
			h := k.last()
			if got := fmt.Sprint(h["Impersonate-Group"]); got != "[atoll:reach atoll:reach:"+role+"]" || h.Get("Authorization") != "" || h.Get("Atoll-Reach-User") != "" {
				t.Errorf("the API is asked with %v", h)
			}
			if answer.Header.Get("Set-Cookie") != "" || !strings.Contains(answer.Header.Get("Content-Security-Policy"), "sandbox") {
				t.Errorf("the answer comes with %v", answer.Header)
			}
		}
	})
	t.Run("an administrator of the hub is not one of the site's system", func(t *testing.T) {
		status, _ := call(t, shared.http, "", http.MethodGet, "/sites/reach-south/k8s/api", nil)
		h := k.last()
		if status != http.StatusOK || !strings.HasPrefix(h.Get("Impersonate-User"), "hub:system:") || strings.Contains(fmt.Sprint(h["Impersonate-Group"]), "system:masters") {
			t.Errorf("%d, asked with %v", status, h)
		}
	})
	t.Run("forged headers name nobody else", func(t *testing.T) {
		forged := http.Header{
			"X-Remote-User": {"root"}, "X-Remote-Group": {"system:masters"}, "X-Remote-Extra-A": {"b"}, "Impersonate-Extra-Scopes": {"all"},
			"Atoll-Reach-User": {"root"}, "Atoll-Reach-Role": {"admin"}, "Cookie": {"a=b"}, "x-remote-uid": {"1"},
		}
		answer := ask(t, vera.Token, http.MethodGet, "/sites/reach-south/k8s/api", forged)
		h := k.last()
		if got := bodyOf(t, answer); !strings.HasSuffix(got, " as r-vera") {
			t.Error(got)
		}
		for name := range h {
			lower := strings.ToLower(name)
			if strings.HasPrefix(lower, "x-remote-") || strings.HasPrefix(lower, "atoll-") || lower == "cookie" || lower == "impersonate-extra-scopes" {
				t.Errorf("%s reached the site's API", name)
			}
		}
		before := len(k.asks)
		answer = ask(t, vera.Token, http.MethodGet, "/sites/reach-south/k8s/api", http.Header{"Impersonate-User": {"root"}, "Impersonate-Group": {"system:masters"}})
		if got := bodyOf(t, answer); answer.StatusCode != http.StatusForbidden || len(k.asks) != before {
			t.Errorf("%d %s", answer.StatusCode, got)
		}
	})
	t.Run("who may not, does not get there", func(t *testing.T) {
		before := len(k.asks)
		for _, row := range []struct {
			name, token, path string
			want              int
		}{
			{"another region", vera.Token, "/sites/reach-north/k8s/api", http.StatusForbidden},
			{"a site that is not there", vera.Token, "/sites/reach-nowhere/k8s/api", http.StatusForbidden},
			{"no grant and no role", nobody.Token, "/sites/reach-south/k8s/api", http.StatusForbidden},
			{"no token", "", "/sites/reach-south/k8s/api", http.StatusUnauthorized},
			{"a bad token", vera.Token + "x", "/sites/reach-south/k8s/api", http.StatusUnauthorized},
			{"a way around", vera.Token, "/sites/reach-south%2F..%2Freach-north/k8s/api", http.StatusNotFound},
			{"something else of the site", vera.Token, "/sites/reach-south/v1/poke", http.StatusNotFound},
		} {
			answer := ask(t, row.token, http.MethodGet, row.path, nil)
			if got := bodyOf(t, answer); answer.StatusCode != row.want || !strings.Contains(got, `"kind":"Status"`) && !strings.HasSuffix(row.path, "/api") {
				t.Errorf("%s: %d %s", row.name, answer.StatusCode, got)
			}
		}
		if len(k.asks) != before {
			t.Error("the site was asked")
		}
	})
	t.Run("a site that is away says so", func(t *testing.T) {
		status, body := call(t, shared.http, "", http.MethodGet, "/sites/reach-north/k8s/api", nil)
		if status != http.StatusBadGateway || !strings.Contains(body, "never been connected") {
			t.Errorf("%d %s", status, body)
		}
	})
	t.Run("both kinds of streams end when the token is deleted", func(t *testing.T) {
		thief := userToken(t, "r-thief", "operator", "r-south")
		log := ask(t, thief.Token, http.MethodGet, "/sites/reach-south/k8s/log", nil)
		lines := bufio.NewScanner(log.Body)
		if !lines.Scan() || lines.Text() != "line" {
			t.Fatalf("log: %d %q %v", log.StatusCode, lines.Text(), lines.Err())
		}
		exec := upgrade(t, thief.Token, "/sites/reach-south/k8s/exec")
		echo := make([]byte, 5)
		if _, err := exec.Write([]byte("hello")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(exec, echo); err != nil || string(echo) != "hello" {
			t.Fatalf("echo: %q, %v", echo, err)
		}
		began := time.Now()
		admin(t, http.MethodDelete, "/v1/user-tokens/"+thief.ID, nil, nil)
		if n, err := exec.Read(echo); err == nil {
			t.Errorf("the connection goes on with %q", echo[:n])
		}
		for lines.Scan() {
		}
		if took := time.Since(began); took > 30*time.Second {
			t.Errorf("it took %s", took)
		}
	})
	t.Run("and when the grant goes", func(t *testing.T) {
		userToken(t, "r-keep", "viewer", "r-south") // another grant stays
		leaver := userToken(t, "r-leaver", "operator", "r-south")
		exec := upgrade(t, leaver.Token, "/sites/reach-south/k8s/exec")
		if err := shared.objects.Resource(grantsResource).Delete(t.Context(), "r-leaver", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		if _, err := exec.Read(make([]byte, 1)); err == nil {
			t.Error("the connection goes on")
		}
	})
	t.Run("a long file", func(t *testing.T) {
		conn := upgrade(t, olaf.Token, "/sites/reach-south/k8s/cp")
		began := time.Now()
		if n, err := io.CopyN(io.Discard, conn, copied); err != nil {
			t.Errorf("after %d bytes: %v", n, err)
		}
		t.Logf("%.0f MB/s", copied/time.Since(began).Seconds()/1e6)
		_ = conn.Close()
	})
	t.Run("a hundred at once", func(t *testing.T) {
		var wg sync.WaitGroup
		failed := make(chan error, 100)
		for i := range 100 {
			wg.Go(func() {
				conn := upgrade(t, olaf.Token, "/sites/reach-south/k8s/exec")
				text := fmt.Sprintf("session %03d", i)
				got := make([]byte, len(text))
				if _, err := io.WriteString(conn, text); err != nil {
					failed <- err
				} else if _, err := io.ReadFull(conn, got); err != nil || string(got) != text {
					failed <- fmt.Errorf("%q %w", got, errors.Join(err, errors.New("not the echo")))
				}
			})
		}
		wg.Wait()
		close(failed)
		for err := range failed {
			t.Error(err)
		}
	})
	t.Run("the hub's audit log names who did what", func(t *testing.T) {
		answer := ask(t, olaf.Token, http.MethodDelete, "/sites/reach-south/k8s/api/v1/namespaces/shop/pods/pos-1", nil)
		_ = bodyOf(t, answer)
		eventually(t, "audit", func() string {
			data, err := os.ReadFile(filepath.Join(shared.dir, "audit-fleet.log"))
			if err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{
				`"event":"reach","user":"r-olaf","site":"reach-south","role":"operator"`, `"verb":"DELETE","path":"/api/v1/namespaces/shop/pods/pos-1","status":200`,
				`"event":"reach.open","user":"r-thief"`, `"why":"the right to this session has ended"`, `"event":"reach.refused","user":"r-vera","site":"reach-north"`,
			} {
				if !strings.Contains(string(data), want) {
					return "without " + want
				}
			}
			return ""
		})
		if got := k.last()["Impersonate-Extra-Atoll.dev%2fsession"]; len(got) != 1 || len(got[0]) != 16 {
			t.Errorf("the site does not learn the session: %v", k.last())
		}
	})
}

// A site decides how much the hub's people may do there.
func TestSiteRefusesReach(t *testing.T) {
	k := reachable(t, "reach-closed", "r-closed", access.None)
	status, body := call(t, shared.http, "", http.MethodGet, "/sites/reach-closed/k8s/api", nil)
	if status != http.StatusForbidden || !strings.Contains(body, "hub-reach is off") || k.last() != nil {
		t.Errorf("%d %s", status, body)
	}
	k = reachable(t, "reach-look", "r-closed", access.Viewer)
	status, body = call(t, shared.http, "", http.MethodGet, "/sites/reach-look/k8s/api", nil)
	if status != http.StatusOK || fmt.Sprint(k.last()["Impersonate-Group"]) != "[atoll:reach atoll:reach:viewer]" {
		t.Errorf("%d %s, asked with %v", status, body, k.last())
	}
}

// upgrade opens a connection to a site and returns it.
func upgrade(t *testing.T, token, path string) io.ReadWriteCloser {
	t.Helper()
	answer := ask(t, token, http.MethodGet, path, http.Header{"Connection": {"Upgrade"}, "Upgrade": {"echo"}})
	conn, ok := answer.Body.(io.ReadWriteCloser)
	if answer.StatusCode != http.StatusSwitchingProtocols || !ok {
		t.Errorf("upgrade: %s", answer.Status)
		return struct {
			io.Reader
			io.Writer
			io.Closer
		}{strings.NewReader(""), io.Discard, io.NopCloser(nil)}
	}
	return conn
}

package fetch

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atollhq/atoll/internal/remedy"
)

func TestIsPublic(t *testing.T) {
	for address, want := range map[string]bool{
		"192.0.2.1": true, "2001:db8::1": true, "64:ff9b::192.0.2.1": true,
		"127.0.0.1": false, "::1": false, "10.0.0.1": false, "::ffff:10.0.0.1": false, "64:ff9b::10.0.0.1": false,
		"169.254.1.1": false, "fe80::1%eth0": false, "fd00::1": false, "100.64.0.1": false, "0.0.0.0": false,
	} {
		if isPublic(netip.MustParseAddr(address)) != want {
			t.Errorf("%s: public should be %v", address, want)
		}
	}
}

// The registry sends its client to a token service, and then to storage on a third host.
func TestRegistryWithATokenServiceAndACDN(t *testing.T) {
	var tokenCalls, storageCalls atomic.Int64
	serve := func(handler http.HandlerFunc) Host {
		server := httptest.NewTLSServer(handler)
		t.Cleanup(server.Close)
		return Host{Name: server.Listener.Addr().String(), CA: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})}
	}
	tokens := serve(func(w http.ResponseWriter, r *http.Request) {
		tokenCalls.Add(1)
		if _, password, _ := r.BasicAuth(); password != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = io.WriteString(w, `{"token":"granted"}`)
	})
	storage := serve(func(w http.ResponseWriter, r *http.Request) {
		storageCalls.Add(1)
		_, _ = io.WriteString(w, "layer"+r.Header.Get("Authorization"))
	})
	redirect := storage.Name
	registry := serve(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer granted" {
			w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="https://%s/token"`, tokens.Name))
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		http.Redirect(w, r, "https://"+redirect+"/layer", http.StatusTemporaryRedirect)
	})
	registry.Images, registry.Password = true, "secret"
	hosts := []Host{registry}
	registries := New(Config{Hosts: func(context.Context) ([]Host, error) { return hosts, nil }}).Registries()
	get := func() string {
		client, _, err := registries.Client(t.Context(), registry.Name)
		if err != nil {
			t.Fatal(err)
		}
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+registry.Name+"/v2/till/blobs/x", nil)
		if err != nil {
			t.Fatal(err)
		}
		response, err := client.Do(request)
		if err != nil {
			return remedy.Of(err)
		}
		defer func() { _ = response.Body.Close() }()
		body, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(body)
	}

	if got := get(); !strings.Contains(got, "configure host "+tokens.Name) || tokenCalls.Load() != 0 {
		t.Fatalf("an internal token service: %q after %d calls", got, tokenCalls.Load())
	}
	hosts = append(hosts, tokens)
	for _, redirect = range []string{strings.Replace(storage.Name, "127.0.0.1", "localhost", 1), storage.Name} {
		if got := get(); !strings.Contains(got, "configure host "+redirect) || storageCalls.Load() != 0 {
			t.Fatalf("internal storage at %s: %q after %d calls", redirect, got, storageCalls.Load())
		}
	}
	hosts = append(hosts, storage)
	if got := get(); got != "layer" || tokenCalls.Load() != 1 {
		t.Fatalf("got %q with %d tokens; want the layer, no credentials at the storage, and one token", got, tokenCalls.Load())
	}
	if client, _, err := registries.Client(t.Context(), storage.Name); client != nil || err != nil {
		t.Errorf("a host without Images has a client: %v", err)
	}
}

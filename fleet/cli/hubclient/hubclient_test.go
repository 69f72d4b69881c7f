package hubclient_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/remedy"
)

func connect(t *testing.T, handler http.HandlerFunc) *hubclient.Client {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	client, err := hubclient.New(&rest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func TestErrors(t *testing.T) {
	for _, row := range []struct {
		name         string
		status       int
		body         string
		want, remedy string
	}{
		{"a problem", 403, `{"detail":"not allowed","remedy":"ask for 100%"}`, "not allowed", "ask for 100%"},
		{"a proxy's page", 502, "<html>", "the hub answers 502 Bad Gateway", ""},
		{"not JSON", 200, "<html>", "read the hub's answer", ""},
	} {
		client := connect(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(row.status)
			_, _ = io.WriteString(w, row.body)
		})
		if _, err := client.Status(t.Context()); err == nil || !strings.HasPrefix(err.Error(), row.want) || remedy.Of(err) != row.remedy {
			t.Errorf("%s: %v (%s)", row.name, err, remedy.Of(err))
		}
	}
}

func TestAnUnknownCAAsksForANewLogin(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	client, err := hubclient.New(&rest.Config{Host: server.URL, TLSClientConfig: rest.TLSClientConfig{CAData: certtest.NewCA().CertPEM}})
	if err != nil {
		t.Fatal(err)
	}
	_, routeErr := client.Status(t.Context())
	_, _, objectErr := client.LastReleases(t.Context(), 0, "")
	for _, err := range []error{routeErr, objectErr} {
		if all := remedy.All(err); len(all) != 1 || !strings.Contains(all[0], "atoll fleet login --ca-hash HASH "+server.URL) {
			t.Errorf("%v (%q)", err, all)
		}
	}
}

// A name from the command line stays one path segment or one query value.
func TestNamesAreEscaped(t *testing.T) {
	client := connect(t, func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(hubapi.Rendered{Release: r.URL.RequestURI()})
	})
	got, err := client.Rendered(t.Context(), "a/b?", "c&app=d", "")
	if want := "/v1/releases/a%2Fb%3F/rendered?site=c%26app%3Dd"; err != nil || got.Release != want {
		t.Errorf("requested %s, want %s: %v", got.Release, want, err)
	}
}

func TestListReadsAllPages(t *testing.T) {
	client := connect(t, func(w http.ResponseWriter, r *http.Request) {
		name, next := "first", "more"
		if r.URL.Query().Get("continue") == next {
			name, next = "second", ""
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, `{"apiVersion":%q,"kind":"SiteList","metadata":{"continue":%q},"items":[{"metadata":{"name":%q}}]}`,
			api.InventoryVersion.String(), next, name)
	})
	got, err := client.Sites(t.Context(), "", "")
	if err != nil || len(got) != 2 || got[1].Name != "second" {
		t.Errorf("%+v, %v", got, err)
	}
}

package siteobjects_test

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/sites/siteobjects"
)

// These tests cover answers that a lab site does not give on demand. TestObjects of tests/dashboard has a real site.

const coreAPI = `resources: [{name: pods/status, kind: Pod}, {name: pods, kind: Pod, namespaced: true},
  {name: secrets, kind: Secret, namespaced: true}, {name: namespaces, kind: Namespace}]`

// siteWith answers each path with its YAML as compressed JSON, and any other path in the core API with an empty list.
func siteWith(t *testing.T, answers map[string]string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		path := strings.TrimPrefix(r.URL.Path, "/sites/oslo/k8s")
		if strings.Contains(path, "secrets") || r.Header.Get("Authorization") != "Bearer ann" {
			t.Errorf("unexpected request for %s with %v", path, r.Header)
		}
		if !strings.HasPrefix(path, "/api/v1") {
			http.NotFound(w, r)
			return
		}
		text := "kind: PodList\n" + answers[path]
		if path == "/api/v1" {
			text = coreAPI
		}
		body, err := yaml.YAMLToJSON([]byte(text))
		if err != nil {
			t.Error(err)
		}
		w.Header().Set("Content-Encoding", "gzip")
		w.WriteHeader(http.StatusOK)
		z := gzip.NewWriter(w)
		_, _ = z.Write(body)
		_ = z.Close()
	}
}

func read(t *testing.T, site http.HandlerFunc, q siteobjects.Query) *dashboard.AppObjects {
	return siteobjects.Read(t.Context(), siteobjects.Client{Sites: site, Site: "oslo", Token: "ann"}, q)
}

func TestRead(t *testing.T) {
	const (
		podsPath = "/api/v1/namespaces/default/pods"
		pod      = "{apiVersion: v1, kind: Pod, metadata: {name: a}}"
		onePod   = "objects: [" + pod + "]"
		variable = "{variables: {ns: {type: string}}, objects: [{apiVersion: v1, kind: Pod, metadata: {name: a, namespace: '${ns}'}}]}"
		done     = "items: [{metadata: {name: a, namespace: default}, status: {phase: Succeeded}}]"
	)
	for _, row := range []struct {
		name, bundle, path, answer string
		query                      siteobjects.Query
		want, note                 string
	}{
		{name: "deleted", bundle: onePod, want: "Pod/default/a missing"},
		{name: "absent hook", bundle: "hooks: [{object: " + pod + "}]"},
		{name: "only in a chart's preview", bundle: "chart: {}\n" + onePod},
		{name: "Secret", bundle: strings.Replace(onePod, "Pod", "Secret", 1), want: "Secret/default/a unread"},
		{name: "cluster-wide", bundle: strings.Replace(onePod, "Pod", "Namespace", 1), want: "Namespace//a missing"},
		{name: "API unknown to the site", bundle: strings.Replace(onePod, "v1", "new.example/v2", 1), want: "Pod.new.example/default/a missing"},
		{name: "beyond the first page", bundle: onePod, path: podsPath, answer: "metadata: {continue: x}", want: "Pod/default/a unread"},
		{name: "evicted", bundle: onePod, path: podsPath, answer: strings.Replace(done, "Succeeded", "Failed", 1), want: "Pod/default/a failed"},
		{
			name: "its own owner", bundle: onePod, path: podsPath, want: "Pod/default/a ready",
			answer: strings.Replace(done, "name: a", "name: a, uid: u, ownerReferences: [{uid: u}]", 1),
		},
		{
			name: "known variable", bundle: variable, want: "Pod/shop/a missing",
			query: siteobjects.Query{Assigned: &wire.App{Variables: map[string]any{"ns": "shop"}}},
		},
		{name: "unknown variable", bundle: variable, path: "/api/v1/pods", answer: done, want: "Pod/default/a ready"},
		{
			name: "a team without the bundle", query: siteobjects.Query{Namespaces: []string{"default"}},
			path: podsPath, answer: done, want: "Pod/default/a ready", note: "only common kinds",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			if row.bundle != "" {
				row.query.Bundles = []*wire.Bundle{{}}
				err := yaml.Unmarshal([]byte(row.bundle), row.query.Bundles[0])
				if err != nil {
					t.Fatal(err)
				}
			}
			got := read(t, siteWith(t, map[string]string{row.path: row.answer}), row.query)
			rows := got.Unavailable
			for _, o := range got.Objects {
				rows += o.Key + " " + o.State
			}
			if rows != row.want {
				t.Errorf("got %+v, want %q", got, row.want)
			}
			if !strings.Contains(fmt.Sprint(got.Notes), row.note) || (row.note == "" && len(got.Notes) > 0) {
				t.Errorf("notes: %q, want %q", got.Notes, row.note)
			}
		})
	}
}

func TestUnavailable(t *testing.T) {
	for _, row := range []struct {
		status     int
		body, want string
	}{
		{http.StatusForbidden, `{"message":"hub-reach is off"}`, "hub-reach is off"},
		{http.StatusBadGateway, "<html>", "status 502"},
		{http.StatusOK, `{"resources":[`, "incomplete"},
		{http.StatusOK, "{}" + strings.Repeat(" ", 8<<20), "larger than 8 MiB"},
	} {
		got := read(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(row.status)
			_, _ = io.WriteString(w, row.body)
		}, siteobjects.Query{})
		if !strings.Contains(got.Unavailable, row.want) {
			t.Errorf("got %+v, want %q", got, row.want)
		}
	}
}

package auth

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/prose"
)

// peekBytes is how much of a request is read for its name and its change.
const peekBytes = 64 << 10

// AuditWrites records users' changes to the fleet's API objects. A new label puts apps on a site as a push does, and the
// API server's own audit log cannot be searched from the dashboard.
func AuditWrites(next http.Handler, gate *Gate, record Recorder) http.Handler {
	verbs := map[string]string{http.MethodPost: "create", http.MethodPut: "update", http.MethodPatch: "update", http.MethodDelete: "delete"}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		verb := verbs[r.Method]
		resource, name := fleetObject(r.URL.Path)
		if verb == "" || resource == "" || (resource == "rollouts" && verb == "update") || r.URL.Query().Has("dryRun") {
			next.ServeHTTP(w, r) // package admit records the steering of rollouts
			return
		}
		who, err := gate.User(r)
		if err != nil || who.GetName() == user.APIServerUser {
			next.ServeHTTP(w, r)
			return
		}
		as := r.Header.Get("Impersonate-User")
		head, _ := io.ReadAll(io.LimitReader(r.Body, peekBytes)) // the API server meets the same error, and reports it
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(head), r.Body), r.Body}
		if !Succeeds(next, w, r) {
			return
		}
		created, change := summarise(head)
		name = cmp.Or(name, created)
		if verb == "delete" || !api.KindFor(resource).AuditSpec {
			change = ""
		}
		if resource == "sites" {
			record("site."+verb, who.GetName(), "site", name, "change", change, "as", as)
		} else {
			record("object."+verb, who.GetName(), "resource", resource, "name", name, "change", change, "as", as)
		}
	})
}

// fleetObject reads /apis/GROUP/VERSION/RESOURCE/NAME for the fleet's groups.
func fleetObject(path string) (resource, name string) {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	if len(parts) < 4 || parts[0] != "apis" || (parts[1] != api.GroupName && parts[1] != api.InventoryVersion.Group) {
		return "", ""
	}
	if len(parts) > 4 {
		name = parts[4]
	}
	return parts[3], name
}

// summarise returns the name in an object or merge patch, and its labels and spec. Other patches are returned as they are.
func summarise(body []byte) (name, change string) {
	var o struct {
		Metadata struct {
			Name   string
			Labels json.RawMessage
		}
		Spec json.RawMessage
	}
	if json.Unmarshal(body, &o) != nil {
		return "", prose.Truncate(string(body), 500)
	}
	text, _ := json.Marshal(struct { // of JSON that has just been parsed
		Labels json.RawMessage `json:"labels,omitempty"`
		Spec   json.RawMessage `json:"spec,omitempty"`
	}{o.Metadata.Labels, o.Spec})
	return o.Metadata.Name, prose.Truncate(string(text), 500)
}

// Succeeds serves a request and reports whether the handler accepted it, because only such a request is audited.
func Succeeds(handler http.Handler, w http.ResponseWriter, r *http.Request) bool {
	response := &statusWriter{ResponseWriter: w}
	handler.ServeHTTP(response, r)
	return response.status < http.StatusMultipleChoices
}

type statusWriter struct {
	http.ResponseWriter
	status int
}

// WriteHeader implements http.ResponseWriter.
func (w *statusWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

package teamapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/teamview"
)

// errHidden means that a document is another team's object.
var errHidden = errors.New("hidden from the team")

// namedAsTeam reports whether a resource's objects have their team's name. The others have api.LabelTeam.
func namedAsTeam(resource string) bool { return resource == "teams" || resource == "sources" }

// filter removes from the API server's JSON what a team's user may not see.
type filter struct {
	scope    access.Scope
	resource string
}

// document filters an object, a list or a table. Errors: errHidden.
func (f filter) document(data json.RawMessage) (json.RawMessage, error) {
	var head metav1.PartialObjectMetadata
	if err := json.Unmarshal(data, &head); err != nil {
		return nil, err
	}
	switch {
	case head.Kind == "Status":
		return data, nil
	case head.Kind == "Table":
		return within(data, "rows", each(func(row json.RawMessage) (json.RawMessage, error) { return within(row, "object", f.document) }))
	case strings.HasSuffix(head.Kind, "List"):
		return within(data, "items", each(f.document))
	}
	team := head.Labels[api.LabelTeam]
	if namedAsTeam(f.resource) {
		team = head.Name
	}
	if !f.scope.SeesTeam(team) {
		return nil, errHidden
	}
	if f.resource != "releases" {
		return data, nil
	}
	var release api.Release
	if err := json.Unmarshal(data, &release); err != nil {
		return nil, err
	}
	own := teamview.Release(f.scope, &release)
	if head.Kind == "PartialObjectMetadata" {
		return json.Marshal(metav1.PartialObjectMetadata{TypeMeta: head.TypeMeta, ObjectMeta: own.ObjectMeta})
	}
	return json.Marshal(own)
}

// event filters one event of a watch. Errors: errHidden.
func (f filter) event(data json.RawMessage) (json.RawMessage, error) {
	var head struct{ Type string }
	if err := json.Unmarshal(data, &head); err != nil || head.Type == "BOOKMARK" {
		return data, err
	}
	// A table whose only row is hidden is still sent, because the first event of a watch carries the columns.
	return within(data, "object", f.document)
}

type rewrite func(json.RawMessage) (json.RawMessage, error)

// within rewrites one field of a JSON object.
func within(data json.RawMessage, field string, change rewrite) (json.RawMessage, error) {
	var fields map[string]json.RawMessage
	err := json.Unmarshal(data, &fields)
	if err == nil {
		fields[field], err = change(fields[field])
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(fields)
}

// each rewrites the elements of a JSON array, and drops the hidden ones.
func each(change rewrite) rewrite {
	return func(data json.RawMessage) (json.RawMessage, error) {
		var all []json.RawMessage
		if err := json.Unmarshal(data, &all); err != nil {
			return nil, err
		}
		kept := []json.RawMessage{}
		for _, one := range all {
			switch one, err := change(one); {
			case err == nil:
				kept = append(kept, one)
			case !errors.Is(err, errHidden):
				return nil, err
			}
		}
		return json.Marshal(kept)
	}
}

// response filters an answer: a watch line by line, and anything else when it is complete. It has no Unwrap method, so
// the API server cannot write past it.
type response struct {
	to      http.ResponseWriter
	filter  filter
	watch   bool
	status  int
	pending bytes.Buffer
}

// Header implements http.ResponseWriter.
func (r *response) Header() http.Header { return r.to.Header() }

// WriteHeader implements http.ResponseWriter.
func (r *response) WriteHeader(status int) { r.status = status }

func (r *response) streams() bool { return r.watch && r.status == http.StatusOK }

// Write implements http.ResponseWriter.
func (r *response) Write(p []byte) (int, error) {
	r.pending.Write(p)
	for r.streams() {
		end := bytes.IndexByte(r.pending.Bytes(), '\n')
		if end < 0 {
			break
		}
		line, err := r.filter.event(r.pending.Next(end + 1))
		if err == nil {
			_, err = r.to.Write(append(bytes.Clone(bytes.TrimSpace(line)), '\n'))
		}
		if err != nil && !errors.Is(err, errHidden) {
			return 0, err
		}
	}
	return len(p), nil
}

// Flush implements http.Flusher.
func (r *response) Flush() {
	if r.streams() {
		_ = http.NewResponseController(r.to).Flush() // the next write fails too
	}
}

// CloseNotify implements http.CloseNotifier. Without it the API server's wrappers drop Flush; they end a watch by its
// context.
func (r *response) CloseNotify() <-chan bool { return nil }

// finish sends a complete answer. After an error nothing has been sent.
func (r *response) finish() (err error) {
	if r.streams() {
		return nil
	}
	r.Header().Del("Content-Length")
	body := r.pending.Bytes()
	switch r.status {
	case http.StatusNotFound: // in the same words as for a hidden object
		return errHidden
	case http.StatusOK:
		if body, err = r.filter.document(body); err != nil {
			return err
		}
	}
	r.to.WriteHeader(r.status)
	_, _ = r.to.Write(body) // fails only if the caller is gone
	return nil
}

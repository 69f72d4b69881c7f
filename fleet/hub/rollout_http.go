package hub

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/authentication/user"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/internal/prose"
)

const rolloutPath = "/apis/fleet.atoll.dev/v1alpha1/rollouts/"

// noteSteering wraps the API so that who changed a rollout, and what he wanted, is in the hub's own audit log. Of several hubs the one that leads is
// asked: it has the repositories, which say whose sites a rollout is for.
func (p *parts) noteSteering(api http.Handler) http.Handler {
	steer := p.forward.ToLeader(p.noteSteer(api))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, ok := strings.CutPrefix(r.URL.Path, rolloutPath)
		if !ok || name == "" || strings.Contains(name, "/") || r.Method != http.MethodPatch && r.Method != http.MethodPut {
			api.ServeHTTP(w, r)
			return
		}
		if actor := p.actor(r); actor == "" || actor == user.APIServerUser { // the API says what is wrong; the hub itself does not steer
			api.ServeHTTP(w, r)
			return
		}
		steer.ServeHTTP(w, r)
	})
}

// actor is in whose name a request is made. Whether that may be is for the API to say.
func (p *parts) actor(r *http.Request) string {
	if as := r.Header.Get("Impersonate-User"); as != "" {
		return as
	}
	who, err := p.gate.User(r)
	if err != nil {
		return ""
	}
	return who.GetName()
}

func (p *parts) noteSteer(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		actor := p.actor(r) // the API takes away what proves it
		body, err := io.ReadAll(io.LimitReader(r.Body, 1<<20))
		if err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, errors.New("the request cannot be read"))
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		answer := &statusWriter{ResponseWriter: w, status: http.StatusOK}
		api.ServeHTTP(answer, r.WithContext(context.WithValue(r.Context(), withReason{}, saysWhy(r.Method, body))))
		if answer.status >= 300 { // what was refused nobody did, least of all whom the request names
			return
		}
		p.rollouts.wake()
		p.audit.Record("rollout.steered", actor, append([]any{"rollout", strings.TrimPrefix(r.URL.Path, rolloutPath)}, wishes(body)...)...)
	})
}

// withReason is the key of a context under which admission finds whether a change of a rollout comes with a reason. By then it is one object, in which a
// reason that is given again looks like one that was left there.
type withReason struct{}

// saysWhy tells whether a change gives a reason. One that replaces the object always has one in it, most often that of somebody before.
func saysWhy(method string, body []byte) bool {
	var operations []struct{ Path string }
	if yaml.Unmarshal(body, &operations) == nil { // a JSON patch
		return slices.ContainsFunc(operations, func(o struct{ Path string }) bool { return o.Path == "/spec/reason" })
	}
	var patch struct{ Spec struct{ Reason *string } }
	return method == http.MethodPatch && yaml.Unmarshal(body, &patch) == nil && patch.Spec.Reason != nil
}

// wishes are the fields of a patch that steer.
func wishes(body []byte) []any {
	var patch struct {
		Spec struct {
			Hold         *bool
			Promote      *int
			Undo, Reason *string
		}
	}
	if json.Unmarshal(body, &patch) != nil {
		return []any{"patch", prose.Truncate(string(body), 500)}
	}
	var facts []any
	if patch.Spec.Hold != nil {
		facts = append(facts, "hold", *patch.Spec.Hold)
	}
	if patch.Spec.Promote != nil {
		facts = append(facts, "promote", *patch.Spec.Promote)
	}
	if patch.Spec.Undo != nil {
		facts = append(facts, "undo", *patch.Spec.Undo)
	}
	if patch.Spec.Reason != nil {
		facts = append(facts, "reason", prose.Truncate(*patch.Spec.Reason, 1000))
	}
	return facts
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

// Unwrap lets http.ResponseController reach what is below.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

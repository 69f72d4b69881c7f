package admit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/authentication/user"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/prose"
)

const rolloutPath = "/apis/fleet.atoll.dev/v1alpha1/rollouts/"

// Wrap adds users' changes of rollouts to the hub's audit log. It sends them to the leader with toLeader, because only
// the leader has the repositories that say which sites a rollout is for.
func (p *Plugin) Wrap(api http.Handler, toLeader func(http.Handler) http.Handler) http.Handler {
	steer := toLeader(p.audited(api))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, ok := strings.CutPrefix(r.URL.Path, rolloutPath)
		if !ok || name == "" || strings.Contains(name, "/") || (r.Method != http.MethodPatch && r.Method != http.MethodPut) {
			api.ServeHTTP(w, r)
			return
		}
		if actor := p.actor(r); actor == "" || actor == user.APIServerUser { // the API server rejects anonymous requests; the hub's own writes are not steering
			api.ServeHTTP(w, r)
			return
		}
		steer.ServeHTTP(w, r)
	})
}

// actor returns the user in whose name a request is made. The API server decides whether impersonation is allowed.
func (p *Plugin) actor(r *http.Request) string {
	if as := r.Header.Get("Impersonate-User"); as != "" {
		return as
	}
	who, err := p.Gate.User(r)
	if err != nil {
		return ""
	}
	return who.GetName()
}

func (p *Plugin) audited(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		actor := p.actor(r) // before the API server removes the credentials
		body, err := io.ReadAll(io.LimitReader(r.Body, 1<<20))
		if err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, errors.New("the request cannot be read"))
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		r = r.WithContext(context.WithValue(r.Context(), hasReasonKey{}, hasReason(r.Method, body)))
		r = r.WithContext(context.WithValue(r.Context(), isRetryKey{}, len(retriesIn(body)) > 0 && r.Method == http.MethodPatch))
		r = r.WithContext(context.WithValue(r.Context(), isHoldKey{}, setsHold(body) && r.Method == http.MethodPatch))
		if !auth.Succeeds(api, w, r) { // a refused request changed nothing, and its user name may be forged
			return
		}
		p.Steered()
		p.Audit("rollout.steered", actor, append([]any{"rollout", strings.TrimPrefix(r.URL.Path, rolloutPath)}, auditFacts(body)...)...)
	})
}

// hasReasonKey is the context key under which Admit finds whether the request set a reason. Admit sees only the merged
// object, in which a repeated reason looks the same as a leftover one.
type hasReasonKey struct{}

// hasReason reports whether a request sets a reason. A PUT does not count: it usually carries the previous user's.
func hasReason(method string, body []byte) bool {
	var operations []struct{ Path string }
	if yaml.Unmarshal(body, &operations) == nil { // a JSON patch
		return slices.ContainsFunc(operations, func(o struct{ Path string }) bool { return o.Path == "/spec/reason" })
	}
	var patch struct{ Spec struct{ Reason *string } }
	return method == http.MethodPatch && yaml.Unmarshal(body, &patch) == nil && patch.Spec.Reason != nil
}

// isRetryKey is the context key under which Admit finds whether a patch asks for a retry. One that is repeated within a
// second changes only the reason, as the hold of a halted rollout does.
type isRetryKey struct{}

// isHoldKey is the context key under which Admit finds whether a merge patch asks for a hold.
type isHoldKey struct{}

func setsHold(body []byte) bool {
	var patch hubapi.RolloutPatch
	return json.Unmarshal(body, &patch) == nil && patch.Spec.Hold != nil && *patch.Spec.Hold
}

// retriesIn lists the keys of spec.retries in a merge patch.
func retriesIn(body []byte) []string {
	var patch hubapi.RolloutPatch
	if json.Unmarshal(body, &patch) != nil {
		return nil
	}
	return slices.Sorted(maps.Keys(patch.Spec.Retries))
}

// auditFacts returns the steering fields of a patch as key-value pairs.
func auditFacts(body []byte) []any {
	var patch struct {
		Spec struct {
			Hold, Override *bool
			Promote        *int
			Undo, Reason   *string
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
	if patch.Spec.Override != nil {
		facts = append(facts, "override", *patch.Spec.Override)
	}
	if sites := retriesIn(body); len(sites) > 0 {
		facts = append(facts, "retry", prose.Some(sites, 20))
	}
	if patch.Spec.Reason != nil {
		facts = append(facts, "reason", prose.Truncate(*patch.Spec.Reason, 1000))
	}
	return facts
}

// Package auditfilter adds to the built-in audit policy what a policy file cannot express.
//
// Kubernetes evaluates a policy before impersonation and authorization, so no rule can select refused requests, or tell
// a user of the hub from the site's agent. The filter therefore has an event prepared for each request, and decides
// after the response. The filter also numbers the events, so that a reader notices any that did not reach the file.
package auditfilter

import (
	"crypto/rand"
	"net/http"
	"net/netip"
	"strconv"
	"sync"

	authnv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"
	auditapi "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

// Filter replaces both the audit backend and the policy evaluator of an API server.
type Filter struct {
	audit.Backend
	policy   audit.PolicyRuleEvaluator
	isServer func(netip.Addr) bool
	run      string

	mu       sync.Mutex
	written  uint64
	refusals map[string]*refusals // by caller, in the current window
}

// New wraps a backend and its policy. isServer reports whether an address belongs to one of the site's servers.
func New(backend audit.Backend, policy audit.PolicyRuleEvaluator, isServer func(netip.Addr) bool) *Filter {
	return &Filter{Backend: backend, policy: policy, isServer: isServer, run: rand.Text()[:10], refusals: map[string]*refusals{}}
}

// EvaluatePolicyRule implements audit.PolicyRuleEvaluator.
func (f *Filter) EvaluatePolicyRule(request authorizer.Attributes) audit.RequestAuditConfig {
	config, caller := f.policy.EvaluatePolicyRule(request), request.GetUser()
	if config.Level == auditapi.LevelNone && (caller == nil || !isControlPlane(caller.GetName())) {
		config.Level = auditapi.LevelMetadata
	}
	return config
}

// ProcessEvents implements audit.Sink.
func (f *Filter) ProcessEvents(events ...*auditapi.Event) bool {
	ok := true
	for _, e := range events {
		refused := isRefused(e)
		if refused && codeOf(e) == http.StatusForbidden && e.Stage == auditapi.StageResponseStarted {
			continue // a refused watch or exec completes at once, with a second event
		}
		if refused || f.isSecretReadByPerson(e) || f.policy.EvaluatePolicyRule(attributesOf(e)).Level != auditapi.LevelNone {
			ok = f.record(sanitized(e, refused), refused) && ok
		}
	}
	return ok
}

func (f *Filter) record(e *auditapi.Event, refused bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if refused && !f.admit(e) {
		return true
	}
	return f.write(e)
}

// write needs f.mu, so that the numbers reach the file in order.
func (f *Filter) write(e *auditapi.Event) bool {
	f.written++
	e.Annotations[telemetry.AuditRun], e.Annotations[telemetry.AuditNumber] = f.run, strconv.FormatUint(f.written, 10)
	return f.Backend.ProcessEvents(e)
}

// Run implements audit.Backend. The wrapped backend stops after the last event, and its Shutdown waits for that.
func (f *Filter) Run(stop <-chan struct{}) error {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		f.summarizeUntil(stop)
		f.record(lastEvent(), false)
	}()
	return f.Backend.Run(stopped)
}

func lastEvent() *auditapi.Event {
	now := metav1.NowMicro()
	return &auditapi.Event{
		Level: auditapi.LevelMetadata, AuditID: uuid.NewUUID(), Stage: auditapi.StageResponseComplete, Verb: "stop",
		User: authnv1.UserInfo{Username: user.APIServerUser}, RequestReceivedTimestamp: now, StageTimestamp: now,
		Annotations: map[string]string{telemetry.AuditLast: "true"},
	}
}

package auditfilter_test

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/audit/policy"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/filters"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/plugin/pkg/audit/buffered"
	auditlog "k8s.io/apiserver/plugin/pkg/audit/log"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/security/auditfilter"
)

const (
	secret = "/api/v1/namespaces/shop/secrets/card"
	pods   = "/api/v1/pods"
	lease  = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1"
	admin  = "system:admin"
	till   = "system:serviceaccount:shop:till"
)

// server is Kubernetes' audit handlers and log backend, with the built-in policy.
type server struct {
	backend audit.Backend
	policy  audit.PolicyRuleEvaluator
	log     bytes.Buffer
	stopped chan struct{}
}

func start(t testing.TB, policyFile string) *server {
	paths, s := layout.New(t.TempDir()), &server{stopped: make(chan struct{})}
	checktest.NoError(t, kubeargs.WriteServerFiles(config.Config{PodSecurity: "baseline"}, paths))
	rules := policy.NewPolicyRuleEvaluator(checktest.Must(policy.LoadPolicyFromFile(paths.AuditPolicy)))
	file := auditlog.NewBackend(&s.log, auditlog.FormatJson, auditv1.SchemeGroupVersion)
	wrap := auditfilter.ForPolicy("built-in", func() []string { return []string{"https://192.0.2.2:6443"} })
	s.backend, s.policy = wrap(policyFile, buffered.NewBackend(file, buffered.BatchConfig{BufferSize: 10_000, MaxBatchSize: 1}), rules)
	checktest.NoError(t, s.backend.Run(s.stopped))
	return s
}

func (s *server) stop() (log string) {
	close(s.stopped)
	s.backend.Shutdown()
	return s.log.String()
}

type call struct {
	method, path, user, group, pod, as, agent, from, forwardedFor, message string
	code                                                                   int
}

func (s *server) serve(c call) {
	r := httptest.NewRequest(c.method, c.path, nil)
	r.RemoteAddr = cmp.Or(c.from, "127.0.0.1") + ":1"
	r.Header = http.Header{"User-Agent": {cmp.Or(c.agent, "kubectl/v1")}, "X-Forwarded-For": {c.forwardedFor}}
	answer := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c.as != "" {
			audit.LogImpersonatedUser(r.Context(), &user.DefaultInfo{Name: c.as}, "")
		}
		if c.message != "" {
			details := &metav1.StatusDetails{Causes: []metav1.StatusCause{{Message: c.message}}}
			audit.AuditContextFrom(r.Context()).LogResponseObject(&metav1.Status{Message: c.message, Details: details}, nil)
		}
		w.WriteHeader(cmp.Or(c.code, http.StatusOK))
	})
	handler := filters.WithFailedAuthenticationAudit(answer, s.backend, s.policy)
	if c.user != "" {
		extra := map[string][]string{serviceaccount.PodNameKey: strings.Fields(c.pod)}
		r = r.WithContext(request.WithUser(r.Context(), &user.DefaultInfo{Name: c.user, Groups: []string{c.group}, Extra: extra}))
		handler = filters.WithAudit(answer, s.backend, s.policy, func(_ *http.Request, i *request.RequestInfo) bool { return i.Verb == "watch" })
	}
	resolver := &request.RequestInfoFactory{APIPrefixes: sets.NewString("api", "apis"), GrouplessAPIPrefixes: sets.NewString("api")}
	filters.WithAuditInit(filters.WithRequestInfo(handler, resolver)).ServeHTTP(httptest.NewRecorder(), r)
}

func TestWhatIsRecorded(t *testing.T) {
	recorded := map[string]call{
		"a change":                       {method: "DELETE", path: secret, user: admin, agent: "atoll-fleet"},
		"an exec":                        {path: "/api/v1/namespaces/shop/pods/till/exec", user: "ann"},
		"the administrator's kubectl":    {path: secret, user: admin},
		"a list of Secrets":              {path: "/api/v1/secrets", user: "ann"},
		"a user of the hub":              {path: secret, user: admin, as: "ann", agent: "atoll-fleet"},
		"a person as a team":             {path: secret, user: admin, as: "atoll:team:pos"},
		"a token that no pod holds":      {path: secret, user: till, agent: "atoll"},
		"atoll's user agent on a laptop": {path: secret, user: admin, agent: "atoll", from: "192.0.2.9", forwardedFor: "127.0.0.1"},
		"a wrong token":                  {path: pods, code: 401},
		"a pod's refused watch":          {path: pods + "?watch=1", user: till, pod: "till", code: 403},
		"a node's refused heartbeat":     {method: "PUT", path: lease, user: "system:node:n2", code: 403},
	}
	omitted := map[string]call{
		"a read of pods":          {path: pods, user: "ann"},
		"a failed health check":   {path: "/readyz", user: user.Anonymous, code: 500},
		"a heartbeat":             {method: "PUT", path: lease, user: "system:node:n1"},
		"a node's status":         {method: "PATCH", path: "/api/v1/nodes/n1/status", user: "system:node:n1", group: "system:nodes"},
		"whoami":                  {method: "POST", path: "/apis/authentication.k8s.io/v1/selfsubjectreviews", user: till},
		"the kubelet":             {path: secret, user: "system:node:n1", group: "system:nodes"},
		"a pod":                   {path: secret, user: till, pod: "till"},
		"a controller":            {path: secret, user: user.KubeControllerManager},
		"atoll":                   {path: secret, user: admin, agent: "atoll/v1"},
		"atoll on another server": {path: secret, user: admin, agent: "atoll/v1", from: "192.0.2.2"},
		"the agent for a team":    {path: secret, user: admin, as: "atoll:team:pos", agent: "atoll-fleet"},
	}
	for want, calls := range []map[string]call{omitted, recorded} {
		for name, c := range calls {
			s := start(t, "built-in")
			s.serve(c)
			log := s.stop()
			if !strings.Contains(log, fmt.Sprintf(`/last":"true","audit.atoll.dev/number":"%d"`, want+1)) {
				t.Errorf("%s: want %d events before the last one:\n%s", name, want, log)
			}
		}
	}
}

func TestAnotherPolicyFileDecidesAlone(t *testing.T) {
	s := start(t, "/etc/policy.yaml")
	s.serve(call{path: secret, user: "ann", code: 403})
	log := s.stop()
	if log != "" {
		t.Error(log)
	}
}

func TestValuesAndLongTextsAreRemoved(t *testing.T) {
	s, long := start(t, "built-in"), strings.Repeat("x", 100_000)
	s.serve(call{method: "PATCH", path: secret, user: "ann", code: 422, message: `Invalid value: {"pin":"hunter2"}`})
	s.serve(call{method: "PATCH", path: pods + "/till", user: "ann", code: 422, message: `Invalid value: {"pin":"hunter2"}`})
	s.serve(call{path: pods + "/" + long, user: "ann", code: 403, message: long, forwardedFor: strings.Repeat("192.0.2.7,", 5000)})
	log := s.stop()
	if strings.Contains(log, "hunter2") || len(log) > 5000 || strings.Count(log, `"ann"`) != 3 {
		t.Errorf("%.6000s", log)
	}
}

func TestRefusalsAreBoundedAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, "built-in")
		for range 1000 {
			s.serve(call{path: pods, user: till, code: 403})
		}
		s.serve(call{path: pods, user: admin, as: "ann", code: 403})
		time.Sleep(11 * time.Minute)
		s.serve(call{path: pods, user: till, code: 403})
		for i := range 200 {
			s.serve(call{path: pods, from: fmt.Sprint("192.0.2.", i), code: 401})
		}
		log := s.stop()
		for text, want := range map[string]int{till: 32, `"ann"`: 1, `omitted":"969"`: 1, `"code":401`: 63 + 31, `omitted":"106"`: 1} {
			if got := strings.Count(log, text); got != want {
				t.Errorf("%d events have %s, want %d", got, text, want)
			}
		}
	})
}

// The difference between the two results is what the filter adds to a request that is not recorded.
func BenchmarkUnrecordedRead(b *testing.B) {
	for _, policyFile := range []string{"unfiltered", "built-in"} {
		b.Run(policyFile, func(b *testing.B) {
			s := start(b, policyFile)
			defer s.stop()
			for b.Loop() {
				s.serve(call{path: pods, user: admin})
			}
		})
	}
}

package apiserver_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/kube/apiserver"
)

func TestMarkStale(t *testing.T) {
	var stale error
	handler := apiserver.MarkStale(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }), func() error { return stale })
	for _, row := range []struct {
		name, method, path string
		refused, warned    bool
	}{
		{"a read", "GET", "/api/v1/nodes", false, true},
		{"a list of another group", "GET", "/apis/apps/v1/deployments", false, true},
		{"a write", "POST", "/api/v1/namespaces/default/configmaps", true, false},
		{"a change", "PATCH", "/apis/apps/v1/namespaces/default/deployments/web", true, false},
		{"a deletion", "DELETE", "/api/v1/namespaces/default/pods/web-1", true, false},
		{"an eviction", "POST", "/api/v1/namespaces/default/pods/web-1/eviction", true, false},
		{"a write for trial", "POST", "/api/v1/namespaces/default/configmaps?dryRun=All", false, true},
		{"a token for a pod", "POST", "/api/v1/namespaces/default/serviceaccounts/default/token", false, true},
		{"a question about access", "POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", false, true},
		{"a command in a pod", "POST", "/api/v1/namespaces/default/pods/web-1/exec?command=ls", false, true},
		{"health", "GET", "/readyz", false, false},
	} {
		for _, stale = range []error{nil, remedy.Wrap(errors.New("1 of 3 servers"), "switch them on")} {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(row.method, row.path, nil))
			refused, warned := w.Code == http.StatusServiceUnavailable, strings.Contains(w.Header().Get("Warning"), "1 of 3 servers")
			if refused != (row.refused && stale != nil) || warned != (row.warned && stale != nil) {
				t.Errorf("%s, %v: answered %d, warning %q", row.name, stale, w.Code, w.Header().Get("Warning"))
			}
			if text := w.Body.String(); refused && (!strings.Contains(text, "1 of 3 servers. Try: switch them on") || !strings.Contains(text, `"kind":"Status"`)) {
				t.Errorf("%s is refused with %s", row.name, text)
			}
		}
	}
}

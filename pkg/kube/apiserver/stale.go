package apiserver

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/atollhq/atoll/internal/remedy"
)

// MarkStale puts a warning on answers that may be old, which kubectl prints, and refuses at once what would wait for a majority in vain. stale
// returns nil while all is well.
func MarkStale(next http.Handler, stale func() error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := stale()
		if err == nil || !strings.HasPrefix(r.URL.Path, "/api") {
			next.ServeHTTP(w, r)
			return
		}
		if changes(r) {
			refuse(w, err)
			return
		}
		if text, bad := utilnet.NewWarningHeader(299, "-", err.Error()); bad == nil {
			w.Header().Add("Warning", text)
		}
		next.ServeHTTP(w, r)
	})
}

// changes tells whether a request would change what is stored. Some that look so only ask, and a node that starts alone needs them.
func changes(r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return false
	}
	path := strings.TrimSuffix(r.URL.Path, "/")
	last := path[strings.LastIndexByte(path, '/')+1:]
	switch {
	case strings.HasSuffix(last, "reviews"): // of access and tokens
		return false
	case last == "exec", last == "attach", last == "portforward", last == "token", strings.Contains(path, "/proxy"):
		return false
	}
	return r.URL.Query().Get("dryRun") != "All"
}

func refuse(w http.ResponseWriter, cause error) {
	text := cause.Error()
	if try := remedy.Of(cause); try != "" {
		text = fmt.Sprintf("%s. Try: %s", text, try)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusServiceUnavailable)
	_ = json.NewEncoder(w).Encode(metav1.Status{ // a client that is gone reads nothing
		TypeMeta: metav1.TypeMeta{Kind: "Status", APIVersion: "v1"}, Status: metav1.StatusFailure, Code: http.StatusServiceUnavailable,
		Reason: metav1.StatusReasonServiceUnavailable, Message: text,
	})
}

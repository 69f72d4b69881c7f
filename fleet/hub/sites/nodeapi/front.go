package nodeapi

import (
	"encoding/json"
	"net/http"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const nodesPath = "/api/v1/nodes"

// Front answers requests for nodes that would change something, in words; the API would say only that it has no such verb.
func Front(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		read := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
		if (r.URL.Path == nodesPath || strings.HasPrefix(r.URL.Path, nodesPath+"/")) && !read {
			refuse(w, http.StatusMethodNotAllowed, metav1.StatusReasonMethodNotAllowed, errReadOnly)
			return
		}
		api.ServeHTTP(w, r)
	})
}

func refuse(w http.ResponseWriter, code int, reason metav1.StatusReason, err error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(metav1.Status{
		TypeMeta: metav1.TypeMeta{Kind: "Status", APIVersion: "v1"},
		Status:   metav1.StatusFailure, Message: err.Error(), Reason: reason, Code: int32(code),
	})
}

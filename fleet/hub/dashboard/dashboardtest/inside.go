package dashboardtest

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

// Inside is the APIs of all sites, below /sites/: what stock Kubernetes would answer, for the few paths that pages ask for.
func (h *Hub) Inside(sessions *dashboard.Sessions) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /sites/{site}/k8s/api/v1/pods", func(w http.ResponseWriter, r *http.Request) { list(w, h.pods(r.PathValue("site"))) })
	mux.HandleFunc("GET /sites/{site}/k8s/api/v1/events", func(w http.ResponseWriter, r *http.Request) { list(w, h.events(r.PathValue("site"))) })
	mux.HandleFunc("GET /sites/{site}/k8s/api/v1/namespaces/{namespace}/pods/{pod}", func(w http.ResponseWriter, r *http.Request) {
		for _, p := range h.pods(r.PathValue("site")) {
			if p["metadata"].(map[string]any)["name"] == r.PathValue("pod") {
				_ = json.NewEncoder(w).Encode(p)
				return
			}
		}
		http.NotFound(w, r)
	})
	var restarted atomic.Bool // the first log ends as when a hub is restarted
	mux.HandleFunc("GET /sites/{site}/k8s/api/v1/namespaces/{namespace}/pods/{pod}/log", func(w http.ResponseWriter, r *http.Request) {
		most := math.MaxInt
		if !restarted.Swap(true) {
			most = 8
		}
		control := http.NewResponseController(w)
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for i := range most {
			if _, err := fmt.Fprintf(w, "%s %s\n", time.Now().UTC().Format("15:04:05.000"), h.outside(fmt.Sprintf("receipt %d printed", 40_000+i))); err != nil {
				return
			}
			_ = control.Flush() // the next line fails when this does
			select {
			case <-r.Context().Done():
				return
			case <-tick.C:
			}
		}
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := sessions.Token(r, true); err != nil {
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func list(w http.ResponseWriter, items []map[string]any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]any{"kind": "List", "items": items})
}

// fails tells whether something at a site is not well.
func fails(site string) bool {
	var n int
	if _, err := fmt.Sscanf(site, "store-%d", &n); err != nil {
		return false
	}
	s := Site(n, time.Now())
	return s.AppsFailed > 0
}

func (h *Hub) pods(site string) (all []map[string]any) {
	began := time.Now().Add(-26 * time.Hour).UTC().Format(time.RFC3339)
	for i, name := range []string{"ledger-0", "pos-5d4f8c7b9d-x2x4z", "pos-5d4f8c7b9d-kq8wl", "screens-6b8d9f7c54-2mmnx", h.outside("printer-check")} {
		status := map[string]any{"ready": true, "restartCount": i % 2, "state": map[string]any{"running": map[string]any{}}}
		if i == 4 && fails(site) {
			status = map[string]any{"ready": false, "restartCount": 17, "state": map[string]any{"waiting": map[string]any{"reason": "CrashLoopBackOff"}}}
		}
		all = append(all, map[string]any{
			"metadata": map[string]any{"name": name, "namespace": "default", "uid": name, "creationTimestamp": began},
			"spec":     map[string]any{"nodeName": []string{"box-a", "box-b", "box-c"}[i%3], "containers": []any{map[string]any{"name": "main"}}},
			"status":   map[string]any{"phase": "Running", "containerStatuses": []any{status}},
		})
	}
	return all
}

func (h *Hub) events(site string) (all []map[string]any) {
	for i, text := range []string{"Back-off restarting failed container main", "Started container main", h.outside("Pulled image registry.example/pos:4.12.0")} {
		if i == 0 && !fails(site) {
			continue
		}
		kind := "Normal"
		if i == 0 {
			kind = "Warning"
		}
		all = append(all, map[string]any{
			"metadata": map[string]any{"name": fmt.Sprint(i), "uid": fmt.Sprint(i), "creationTimestamp": time.Now().Add(-time.Duration(i*7+1) * time.Minute).UTC().Format(time.RFC3339)},
			"type":     kind, "reason": []string{"BackOff", "Started", "Pulled"}[i], "message": text, "count": 3 - i, "involvedObject": map[string]any{"kind": "Pod", "name": "pos-5d4f8c7b9d-x2x4z"},
		})
	}
	return all
}

package telemetrytest

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	"google.golang.org/protobuf/proto"
)

// Sink takes OTLP logs at /v1/logs and keeps every line, repeats included. It counts and discards other requests.
type Sink struct {
	// Status, if set, is the answer to every request.
	Status atomic.Int32
	Others atomic.Int64

	mu    sync.Mutex
	lines map[string][]string
}

func (s *Sink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if status := s.Status.Load(); status != 0 {
		w.WriteHeader(int(status))
		return
	}
	if r.URL.Path != "/v1/logs" {
		s.Others.Add(1)
		return
	}
	var logs logspb.LogsData
	if err := errors.Join(err, proto.Unmarshal(body, &logs)); err != nil || r.Header.Get("Content-Type") != "application/x-protobuf" {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lines == nil {
		s.lines = map[string][]string{}
	}
	for _, resource := range logs.GetResourceLogs() {
		names := map[string]string{}
		for _, a := range resource.GetResource().GetAttributes() {
			names[a.GetKey()] = a.GetValue().GetStringValue()
		}
		var key []string
		for _, kind := range []string{"cluster", "node", "namespace", "pod", "container"} {
			key = append(key, names["k8s."+kind+".name"])
		}
		source := strings.Join(key, "/")
		for _, scope := range resource.GetScopeLogs() {
			for _, record := range scope.GetLogRecords() {
				s.lines[source] = append(s.lines[source], record.GetBody().GetStringValue())
			}
		}
	}
}

// Lines returns the lines of SITE/NODE/NAMESPACE/POD/CONTAINER in the order of their arrival.
func (s *Sink) Lines(source string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.lines[source])
}

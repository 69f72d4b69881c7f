// Package health finds the problems that `atoll status` shows: those that components report, those of the machine and
// its disk, and those that the Kubernetes API shows for the node and its workloads.
// It also watches the clock and the local API server.
package health

import (
	"slices"
	"sync"

	"github.com/atollhq/atoll/pkg/status"
)

// source is a function that reports the current problems of one component.
type source struct {
	severity status.Severity
	problems func() []error
}

// Registry collects the problems of a node's components. The zero value is ready for concurrent use.
type Registry struct {
	mu      sync.Mutex
	sources []source
}

// Register adds functions that every report calls. The errors that they return become problems of the given severity.
func (r *Registry) Register(severity status.Severity, sources ...func() []error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, problems := range sources {
		r.sources = append(r.sources, source{severity, problems})
	}
}

// Problems calls every source and lists causes before their effects. servers is the datastore's view of the site's
// servers, and nil on an agent.
func (r *Registry) Problems(servers []status.Server) []status.Problem {
	r.mu.Lock()
	sources := slices.Clone(r.sources)
	r.mu.Unlock()
	return sourceProblems(sources, servers)
}

// FirstFailure returns the text of the first problem that keeps a node from working, or "" if there is none.
func FirstFailure(problems []status.Problem) string {
	for _, p := range problems {
		if p.Severity == status.Failing {
			return p.Text
		}
	}
	return ""
}

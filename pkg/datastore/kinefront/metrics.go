package kinefront

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/component-base/metrics/legacyregistry"
)

type calls struct{ get, list, count, create, update, delete prometheus.Counter }

// newCalls returns the counters on the /metrics of this process's API server. A reopened datastore continues them.
func newCalls() calls {
	counters := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "atoll_kine_calls_total", Help: "Calls from kine to the datastore's backend.",
	}, []string{"call"})
	if known, ok := errors.AsType[prometheus.AlreadyRegisteredError](legacyregistry.Registerer().Register(counters)); ok {
		if existing, ok := known.ExistingCollector.(*prometheus.CounterVec); ok {
			counters = existing
		}
	}
	of := counters.WithLabelValues
	return calls{get: of("get"), list: of("list"), count: of("count"), create: of("create"), update: of("update"), delete: of("delete")}
}

package collect

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// maxWorkloads is only reached where the kubelet's limit of 110 pods has been raised.
const maxWorkloads = 250

// Usage is what a running container has taken.
type Usage struct {
	Container, PodUID string
	CPU               time.Duration // since its start
	MemoryBytes       uint64        // the working set
}

type workload struct{ namespace, kind, name string }

// workloads adds up containers by what a person manages. Series for each pod would be new ones with every release.
type workloads struct {
	containers map[string]time.Duration // their CPU time at the last scrape; nil before the first
	cpu        map[workload]time.Duration
}

// metrics adds what each container has gained, so that a workload's time does not fall when a container is replaced.
func (w *workloads) metrics(pods []Pod, usage []Usage) (all []Metric) {
	owners, cpu, memory := map[string]workload{}, map[workload]time.Duration{}, map[workload]uint64{}
	for _, p := range pods {
		if !p.Ended {
			owner := workload{p.Namespace, p.OwnerKind, p.Owner}
			owners[p.UID], cpu[owner] = owner, w.cpu[owner]
		}
	}
	containers := make(map[string]time.Duration, len(usage))
	for _, u := range usage {
		containers[u.Container] = u.CPU
		if owner, ok := owners[u.PodUID]; ok {
			memory[owner] += u.MemoryBytes
			if w.containers != nil { // the time before the first scrape belongs to no interval
				cpu[owner] += max(0, u.CPU-w.containers[u.Container])
			}
		}
	}
	w.containers, w.cpu = containers, cpu
	sorted := slices.SortedFunc(maps.Keys(cpu), func(a, b workload) int {
		return cmp.Or(cmp.Compare(a.namespace, b.namespace), cmp.Compare(a.name, b.name), cmp.Compare(a.kind, b.kind))
	})
	for _, o := range sorted[:min(len(sorted), maxWorkloads)] {
		labels := []string{"kind", o.kind, "namespace", o.namespace, "workload", o.name}
		all = append(all,
			Metric{"atoll_workload_cpu_seconds_total", labels, math.Round(cpu[o].Seconds()*100) / 100}, // hundredths take fewer bytes
			Metric{"atoll_workload_memory_bytes", labels, float64(memory[o])})
	}
	return all
}

package telemetrytest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

// Shop is what a node runs and serves. All its workloads and routes are busy around the clock.
type Shop struct {
	pods   []collect.Pod
	usage  []collect.Usage
	counts []traffic.Counts
}

// NewShop returns a shop with names that compress no better than real ones.
func NewShop(workloads, routes int) *Shop {
	word := func() string {
		letters := make([]byte, 10)
		for i := range letters {
			letters[i] = byte('a' + rand.IntN(26))
		}
		return string(letters)
	}
	s, namespaces := &Shop{}, []string{word(), word(), word(), word(), word()}
	for i := range workloads {
		uid := fmt.Sprint("workload-", i)
		s.pods = append(s.pods, collect.Pod{Namespace: namespaces[i%len(namespaces)], UID: uid, OwnerKind: "Deployment", Owner: word(), Ready: true})
		s.usage = append(s.usage, collect.Usage{Container: uid, PodUID: uid})
	}
	for i := range routes {
		route := traffic.Route{Kind: "Ingress", Namespace: namespaces[i%len(namespaces)], Name: word(), Path: "/" + word(), Backend: word() + ":8080"}
		counts := traffic.Counts{Route: route}
		addRequests(&counts, 1_000_000) // some weeks' worth, since large numbers take more bytes
		s.counts = append(s.counts, counts)
	}
	return s
}

func addRequests(c *traffic.Counts, most uint64) {
	for i := range c.Requests {
		c.Requests[i] += rand.Uint64N(1 + most>>(2*i))
	}
	for i := range c.Buckets {
		c.Buckets[i] += rand.Uint64N(1 + most>>i)
	}
	c.WaitedMicros += rand.Uint64N(most * 100_000)
}

func (s *Shop) requests() []traffic.Counts {
	for i := range s.counts {
		addRequests(&s.counts[i], 600)
	}
	return s.counts
}

func (s *Shop) containers(context.Context) ([]collect.Usage, error) {
	for i := range s.usage {
		s.usage[i].CPU += rand.N(10 * time.Second)
		s.usage[i].MemoryBytes = 4096 * rand.Uint64N(100_000)
	}
	return s.usage, nil
}

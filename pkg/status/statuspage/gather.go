package statuspage

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/diskkey"
)

// LocationAnnotation, on a Node, says where the machine stands.
const LocationAnnotation = "atoll.dev/location"

const (
	apiTimeout    = 3 * time.Second
	healthTimeout = 4 * time.Second
	// probeAfter spares healthy nodes the probe, for which their kubelet would log a failed handshake.
	probeAfter = 700 * time.Millisecond
)

// Get reads a path of the Kubernetes API.
type Get func(ctx context.Context, path, accept string) ([]byte, error)

// Source is where the facts come from.
type Source struct {
	Site, Node string
	API        Get // nil before the node has credentials
	Health     func(ctx context.Context, node string) (Health, error)
	Probe      func(context.Context, *corev1.Node) Reach
}

// List reads a list from the API server's cache, which also answers without quorum.
func List[T any](ctx context.Context, get Get, path string) ([]T, error) {
	data, err := get(ctx, path+"?resourceVersion=0", "application/json")
	if err != nil {
		return nil, err
	}
	var list struct{ Items []T }
	err = json.Unmarshal(data, &list)
	return list.Items, err
}

// Gather collects the facts about the machines within a few seconds.
func Gather(ctx context.Context, s Source) Facts {
	f := Facts{Site: s.Site, Node: s.Node, Now: time.Now()}
	var nodes []corev1.Node
	if s.API != nil {
		ctx, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		var err error
		nodes, err = List[corev1.Node](ctx, s.API, "/api/v1/nodes")
		f.Listed = err == nil
	}
	if !slices.ContainsFunc(nodes, func(n corev1.Node) bool { return n.Name == s.Node }) {
		nodes = append(nodes, corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: s.Node}})
	}
	f.Machines = make([]Machine, len(nodes))
	var wg sync.WaitGroup
	for i := range nodes {
		wg.Go(func() { f.Machines[i] = examine(ctx, s, &nodes[i], f.Now) })
	}
	wg.Wait()
	return f
}

func examine(ctx context.Context, s Source, node *corev1.Node, now time.Time) Machine {
	m := Machine{Name: node.Name, Location: node.Annotations[LocationAnnotation]}
	for _, a := range node.Status.Addresses {
		if a.Type == corev1.NodeInternalIP {
			m.Address = a.Address
		}
	}
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			if m.Ready = c.Status == corev1.ConditionTrue; !m.Ready && !c.LastTransitionTime.IsZero() {
				m.NotReadyFor = now.Sub(c.LastTransitionTime.Time)
			}
		}
	}
	answered := make(chan *Health, 1)
	go func() { // not waited for, because a node's own answer can hang on its disk
		ctx, cancel := context.WithTimeout(ctx, healthTimeout)
		defer cancel()
		if health, err := s.Health(ctx, node.Name); err == nil {
			answered <- &health
		}
		close(answered)
	}()
	deadline := time.After(healthTimeout)
	select {
	case m.Health = <-answered:
	case <-time.After(probeAfter):
	}
	if m.Health == nil {
		if addr, err := netip.ParseAddr(m.Address); err == nil && node.Annotations[diskkey.ModeAnnotation] != "" {
			m.Locked = diskkey.Locked(ctx, addr)
		}
		m.Reach = s.Probe(ctx, node)
		select {
		case m.Health = <-answered:
		case <-deadline:
			if len(answered) > 0 {
				m.Health = <-answered
			}
		}
	}
	return m
}

// Package stager runs on the leader. It assigns the wanted images to the nodes that could run them, and brings into the
// site, once, what no node has.
//
// The stager keeps nothing on disk. A new leader learns the wanted sets from the fleet agent and the rest from the
// nodes.
package stager

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
	"github.com/atollhq/atoll/pkg/network/peers"
)

const (
	// Pauses between rounds: while something moves, while something is stuck, and while all nodes have everything.
	busyEvery, stuckEvery, idleEvery = time.Second, 5 * time.Second, 30 * time.Second
	busyFor                          = 15 * time.Second // after the last change
	assignTimeout                    = 5 * time.Second
)

// Config is what a Stager needs.
type Config struct {
	Self       string // this node
	Nodes      func() []*corev1.Node
	Worker     func(node string) peer.Worker
	Store      *store.Store
	Neighbours *peer.Client // with a server's certificate
	// Credentials returns what the kubelet would try for an image.
	Credentials func(name string, secrets []corev1.Secret) ([]*cri.AuthConfig, error)
	// KubeletMayPull is set if the kubelet has credential providers, which the stager cannot ask.
	KubeletMayPull bool
	Log            *slog.Logger
}

// Stager implements staging.Stager.
type Stager struct {
	cfg  Config
	wake chan struct{}

	admitting sync.Mutex
	admitted  map[store.Key]admission

	mu   sync.Mutex
	sets *[]staging.Set // nil until the first Want of a term
	view view
	plan plan
}

// New returns a Stager that does nothing until Run.
func New(cfg Config) *Stager {
	s := &Stager{cfg: cfg, wake: make(chan struct{}, 1), admitted: map[store.Key]admission{}}
	s.forget()
	return s
}

func (s *Stager) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sets, s.plan = nil, plan{}
	s.view = view{reports: map[string]report{}, fetches: map[store.Key]*fetch{}}
}

// Wake starts a round. The node calls it when a Node object has changed.
func (s *Stager) Wake() {
	loop.Wake(s.wake)
}

// Want implements staging.Stager.
func (s *Stager) Want(sets []staging.Set) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sets = &sets
	s.stopPaused()
	s.Wake()
}

// Progress implements staging.Stager.
func (s *Stager) Progress(app, bundle string) staging.Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sets != nil {
		for _, set := range *s.sets {
			if set.App == app && set.Bundle == bundle {
				return s.view.progress(set, s.cfg.KubeletMayPull, time.Now())
			}
		}
	}
	return staging.Progress{}
}

// Run implements staging.Stager.
func (s *Stager) Run(ctx context.Context, source imagesource.Source, changed func()) {
	defer s.forget()
	var fetching sync.WaitGroup
	defer fetching.Wait()
	var last string
	var lastChange time.Time
	for {
		began := time.Now()
		s.assign(ctx)
		s.startFetches(ctx, source, &fetching)
		summary, settled := s.summarize()
		if summary != last {
			last, lastChange = summary, time.Now()
			changed()
		}
		pause := stuckEvery
		if settled {
			pause = idleEvery
		} else if time.Since(lastChange) < busyFor {
			pause = busyEvery - time.Since(began) // a busy node has kept assign waiting
		}
		if !loop.WaitUntil(ctx, s.wake, time.After(pause)) {
			return
		}
	}
}

// assign sends every live node its assignment, and records the answers.
func (s *Stager) assign(ctx context.Context) {
	nodes := slices.SortedFunc(slices.Values(s.cfg.Nodes()), func(a, b *corev1.Node) int { return cmp.Compare(a.Name, b.Name) })
	s.mu.Lock()
	sets, old := s.sets, s.view.reports
	s.mu.Unlock()
	if sets == nil || !slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return n.Name == s.cfg.Self }) {
		return
	}
	p := makePlan(*sets, nodes, s.cfg.Self)
	reports := make([]report, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		if peers.Dead(node) {
			continue
		}
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, assignTimeout)
			defer cancel()
			r := &reports[i]
			if r.states, r.err = s.cfg.Worker(node.Name).Assign(ctx, p.assignments[node.Name]); r.err != nil {
				r.states, r.silentSince = old[node.Name].states, cmp.Or(old[node.Name].silentSince, time.Now())
			}
		})
	}
	calls.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.plan, s.view.nodes, s.view.reports = p, nodes, map[string]report{}
	for i, node := range nodes {
		s.view.reports[node.Name] = reports[i]
	}
}

// summarize returns a text that changes when any Progress does, and whether every live node has everything.
func (s *Stager) summarize() (summary string, settled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sets == nil {
		return "", true
	}
	settled = s.view.nodes != nil
	for _, set := range *s.sets {
		summary += fmt.Sprintln(set.App, set.Bundle, s.view.progress(set, s.cfg.KubeletMayPull, time.Now()))
	}
	for _, r := range s.view.reports {
		settled = settled && (r.err == nil || time.Since(r.silentSince) > 2*silenceLimit)
		for _, state := range r.states {
			settled = settled && (state == peer.State{Ready: true})
		}
	}
	return summary, settled
}

// Problems returns the other nodes that lack images of the current or the last good release. It is empty except on the
// leader. Each node reports its own images in detail.
func (s *Stager) Problems() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []error
	for _, node := range s.view.nodes {
		r, assigned := s.view.reports[node.Name], s.plan.assignments[node.Name].Images
		if node.Name == s.cfg.Self || len(assigned) == 0 {
			continue
		}
		if r.err != nil && !s.view.counts(node, time.Now()) {
			all = append(all, remedy.Wrap(fmt.Errorf("images are not staged on node %s: %w", node.Name, r.err),
				"bring the node to this version of atoll, and let nodes reach each other on port %d of the pod network", peers.Port))
			continue
		}
		lacks := 0
		for _, img := range assigned {
			if state := r.states[img.Name]; img.Needed && !state.Ready && (state.Missing || state.Problem != nil) {
				lacks++
			}
		}
		if lacks > 0 {
			all = append(all, remedy.Wrap(fmt.Errorf("node %s lacks %d of its %d staged images", node.Name, lacks, len(assigned)),
				"run `atoll status` on node %s for the cause", node.Name))
		}
	}
	return all
}

package liveness

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/datastore/ranking"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

// LeadConfig is what a Lead needs besides the Fitness.
type LeadConfig struct {
	Routes   func() bool                 // this server can route the LAN's requests to pods
	CheckAPI func(context.Context) error // of this server
	Lacks    func(*corev1.Node) int      // for ranking.Server.Lacks
	// NoPods names the servers whose pod network counts as failing while the given one leads.
	NoPods func(ctx context.Context, leader string) []string
}

// Lead tells the datastore's ranking what the site knows of its servers. This server takes the lead only while the
// component runs, so that it does not undo a handover before a stop.
type Lead struct {
	cfg     LeadConfig
	fitness *Fitness

	running, stalled atomic.Bool
	noPods           atomic.Pointer[[]string]
}

// NewLead returns the component.
func NewLead(f *Fitness, cfg LeadConfig) *Lead {
	l := &Lead{cfg: cfg, fitness: f}
	f.cfg.Store.RankWith(l.describe)
	return l
}

// Name implements run.Component.
func (*Lead) Name() string { return "lead" }

// Run implements run.Component. It makes the checks for which the ranking must not wait.
func (l *Lead) Run(ctx context.Context, ready func()) error {
	ready()
	l.running.Store(true)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer l.running.Store(false)
	store := l.fitness.cfg.Store
	wg.Go(func() {
		for range loop.Every(ctx, time.Second) {
			l.stalled.Store(store.Contends() && l.cfg.CheckAPI(ctx) != nil)
		}
	})
	for range loop.Every(ctx, time.Second) {
		var failing []string
		for name, m := range *l.fitness.members.Load() {
			if m.id == store.LeaderID() {
				failing = l.cfg.NoPods(ctx, name)
			}
		}
		l.noPods.Store(&failing)
	}
	return nil
}

// describe implements datastore.Describer.
func (l *Lead) describe(servers []ranking.Server) {
	cfg, standings, noPods := l.fitness.cfg, l.fitness.Standings(), l.noPods.Load()
	for i := range servers {
		s := &servers[i]
		if s.Name == cfg.Node {
			s.Away, s.Stalled = !l.running.Load() || !l.cfg.Routes(), l.stalled.Load()
		}
		standing := standings[s.Name]
		s.Sick, s.Overloaded = standing.Unfit, standing.Overloaded
		s.NoPods = noPods != nil && slices.Contains(*noPods, s.Name)
		node, err := cfg.Nodes.Get(s.Name)
		s.Doubtful = s.Doubtful || err != nil || (!standing.Sound && !standing.Exempt)
		if err == nil {
			s.Sick = s.Sick || unfit.Aside(node)
			s.Lacks, s.Tainted, s.Cordoned = l.cfg.Lacks(node), unfit.Spare(node), node.Spec.Unschedulable
		}
	}
}

package robustness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/tests/datastore/cluster"
	"github.com/atollhq/atoll/tests/datastore/disk"
)

const (
	members         = 3
	beforeFault     = 1500 * time.Millisecond
	afterFault      = 1500 * time.Millisecond
	checkWithin     = 2 * time.Minute
	memberDiskMB    = 300
	longRun         = 30 * time.Second
	startWithin     = 2 * time.Minute
	watchedToTheEnd = time.Minute
)

// ErrUndecided is returned for a run in which the machine was too busy for a history that can be checked.
var ErrUndecided = errors.New("nothing can be said about this run")

// ErrUnanswered is the ErrUndecided of a run in which the members answered hardly anything: that can be their own fault.
var ErrUnanswered = fmt.Errorf("%w: too few requests were answered", ErrUndecided)

// Options choose one run.
type Options struct {
	Subject cluster.Subject
	Traffic string   // one of Traffics
	Faults  []string // of Faults, one after the other
	Long    bool     // half a minute at least, at a pace at which many runs go side by side
	Random  *rand.Rand
	Dir     string
	Spoil   string // one of Lies, told in place of what the clients saw; "" tells the truth
}

// Faults are the names of all faults, "none" first.
func Faults() []string {
	var names []string
	for _, f := range faults() {
		names = append(names, f.name)
	}
	return names
}

// Allowed tells whether this user can do a fault: those of disks and clocks need root.
func Allowed(name string) bool {
	f := named(name)
	return !f.disks && !f.root || os.Geteuid() == 0
}

// Run starts a group, makes traffic, lets the faults happen, and checks. Faults of the subject are reported to t.
func Run(ctx context.Context, t *testing.T, opts Options) error {
	lg := zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel))
	load := loads()[slices.IndexFunc(loads(), func(l load) bool { return l.name == opts.Traffic })]
	s := &scene{disks: map[string]*disk.Disk{}, random: opts.Random}
	if err := s.start(ctx, opts); err != nil {
		return err
	}
	reports := s.trafficAndFaults(ctx, t, load, opts)
	// Down, but with their disks in place: the logs are read from there.
	for _, m := range s.cluster.Members {
		if err := m.Kill(); err != nil {
			return err
		}
	}
	for _, m := range s.cluster.Members {
		if repairs, err := m.Repairs(); err != nil || repairs > 0 {
			t.Errorf("%s has fetched its data anew %d times: the fault has damaged it (%v)", m.Name, repairs, err)
		}
	}
	persisted, err := s.persisted(lg, opts)
	if err := errors.Join(err, s.keep(opts.Dir, t.Failed()), s.cluster.Close()); err != nil {
		return err
	}
	if t.Failed() {
		return nil
	}
	persisted = withoutRepeats(settle(reports, persisted))
	t.Logf("%d requests were answered; up to %d writes are open together", answered(reports), open(reports))
	if count := answered(reports); count < leastAnswered {
		return fmt.Errorf("%w: %d", ErrUnanswered, count)
	}
	pinDeletes(reports)
	dropOvertaken(reports, persisted)
	if count := open(reports); count > mostOpen {
		return fmt.Errorf("%w: %d writes without an answer", ErrUndecided, count)
	}
	if opts.Spoil != "" {
		if err := spoil(opts.Spoil, reports); err != nil {
			return err
		}
	}
	config := validate.Config{ExpectRevisionUnique: load.traffic.ExpectUniqueRevision()}
	if len(persisted) == 0 { // etcd would skip its checks of watches
		return errors.New("the members' logs hold no request")
	}
	result := validate.ValidateAndReturnVisualize(lg, config, reports, persisted, checkWithin)
	if err := result.Error(); err != nil {
		t.Error(err)
		if result.Assumptions.Error() != nil {
			return nil
		}
		return errors.Join(save(filepath.Join(opts.Dir, "clients"), reports),
			porcupine.VisualizePath(result.Linearization.Model, result.Linearization.Info, filepath.Join(opts.Dir, "history.html")))
	}
	return nil
}

func (s *scene) start(ctx context.Context, opts Options) error {
	options := cluster.Options{Subject: opts.Subject, Members: members, Dir: opts.Dir, Proxied: true, Progress: opts.pace().progressEvery, Args: opts.Subject.Restless()}
	if slices.ContainsFunc(opts.Faults, func(name string) bool { return named(name).disks }) {
		options.Mount = func(at string) (func() error, error) {
			d, err := disk.Make(filepath.Join(filepath.Dir(at), "image"), at, memberDiskMB)
			s.disks[filepath.Dir(at)] = d
			return d.Remove, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	var err error
	s.cluster, err = cluster.Start(ctx, options)
	return err
}

// trafficAndFaults is etcd's runScenario with our faults.
func (s *scene) trafficAndFaults(ctx context.Context, t *testing.T, load load, opts Options) []report.ClientReport {
	pace := opts.pace()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	base := time.Now()
	ids := identity.NewIDProvider()
	all, watchers := clients{set: client.NewSet(ids, base)}, client.NewSet(ids, base)
	for _, m := range s.cluster.Members {
		all.endpoints = append(all.endpoints, m.Endpoint())
	}
	// The checks want a read of the empty store, and the first write answered.
	if err := errors.Join(traffic.CheckEmptyDatabaseAtStart(ctx, zap.NewNop(), all.endpoints, all.set), all.put(ctx, "start")); err != nil {
		t.Error(err)
		return nil
	}
	injected := make(chan struct{})
	lastRevision := make(chan int64, 1)
	var operations, watches []report.ClientReport
	var g errgroup.Group
	g.Go(func() error {
		defer close(injected)
		time.Sleep(beforeFault)
		for _, name := range opts.Faults {
			t.Logf("%s, %.1f s into the history: %s", time.Now().Format(time.TimeOnly), time.Since(base).Seconds(), name)
			if err := s.inject(ctx, named(name)); err != nil {
				t.Error(err)
				cancel()
				return err
			}
			time.Sleep(afterFault)
		}
		time.Sleep(pace.atLeast - time.Since(base))
		return nil
	})
	g.Go(func() error {
		defer close(lastRevision)
		if err := all.simulate(ctx, guarded{load.traffic, t}, pace.profile, injected); err != nil {
			t.Error(err)
			return err
		}
		operations = all.set.Reports()
		lastRevision <- highestRevision(operations)
		// A watch that never gets to the end would wait for ever.
		time.AfterFunc(watchedToTheEnd, cancel)
		return nil
	})
	g.Go(func() error {
		watch := client.CollectClusterWatchEventsParam{Lg: zap.NewNop(), Endpoints: all.endpoints, MaxRevisionChan: lastRevision, ClientSet: watchers}
		// etcd's collector reopens a canceled watch in a loop until memory runs out, so a failed run abandons the collector.
		collected := make(chan error, 1)
		go func() { collected <- client.CollectClusterWatchEvents(context.WithoutCancel(ctx), watch) }()
		select {
		case err := <-collected:
			if err != nil {
				t.Error(err)
			}
			watches = watchers.Reports()
		case <-ctx.Done():
			t.Error("a member's watch did not reach the last revision")
		}
		return nil
	})
	_ = g.Wait() // reported to t
	return append(operations, watches...)
}

// inject does the fault and waits until every member that is left serves.
func (s *scene) inject(ctx context.Context, do fault) error {
	if err := do.do(ctx, s); err != nil {
		return fmt.Errorf("fault %s: %w", do.name, err)
	}
	ctx, cancel := context.WithTimeout(ctx, recoverWithin)
	defer cancel()
	if err := s.cluster.WaitReady(ctx, s.present()...); err != nil {
		return fmt.Errorf("after fault %s: %w", do.name, err)
	}
	return nil
}

func highestRevision(reports []report.ClientReport) int64 {
	var highest int64
	for _, r := range reports {
		for _, op := range r.KeyValue {
			highest = max(highest, op.Output.(model.MaybeEtcdResponse).Revision)
		}
	}
	return highest
}

// persisted reads what the members have in their logs.
func (s *scene) persisted(lg *zap.Logger, opts Options) ([]model.EtcdRequest, error) {
	var dirs []string
	// A member that joined later may have got a snapshot in place of the log's beginning, one that was taken out has less than the others.
	for _, m := range s.cluster.Members[:members] {
		if m.Exited() == nil {
			continue
		}
		dir := filepath.Join(opts.Dir, "logs", "server-"+m.Name)
		if err := exportLog(opts.Subject.Kind, m.DataDir(), dir); err != nil {
			return nil, err
		}
		dirs = append(dirs, dir)
	}
	if opts.Subject.Kind == cluster.Split {
		dirs = dirs[:1] // their logs have nothing in common
	}
	return report.PersistedRequests(lg, dirs)
}

// keep copies the data of a failed run out of disks that are about to go.
func (s *scene) keep(dir string, failed bool) error {
	if !failed || len(s.disks) == 0 {
		return nil
	}
	for _, m := range s.cluster.Members {
		if err := os.CopyFS(filepath.Join(dir, "data-"+m.Name), os.DirFS(m.DataDir())); err != nil {
			return err
		}
	}
	return nil
}

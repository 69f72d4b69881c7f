package failover_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	kubetesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
	"github.com/atollhq/atoll/pkg/failover/heartbeat"
)

// faults is what is wrong with one machine of the model.
type faults struct {
	flush, cpu       time.Duration // what a flush takes, and how long work waits for the CPU, on average
	diskFails        bool
	loss             float64 // at its port, in each direction
	cutFrom          string  // the one machine that it cannot reach
	atollFrozen      bool
	replicatorFrozen bool
	replicatorGone   bool
	deafToOrders     bool // neither atoll nor the replicator gets as far as carrying one out
	off              bool
	unplugged        bool // it runs on without its cable

	replicatorStutters bool // it leaves every second question unanswered
}

// machine runs the real Monitor, Fence and Controller over a simulated disk, link and replicator.
type machine struct {
	name    string
	faults  faults
	freezer *freezer
	monitor *fitness.Monitor     // nil while atoll does not run
	beats   *heartbeat.Heartbeat // likewise
	stop    func()
	heard   time.Time // by Raft
	stopped string    // by the replicator
	deafAt  time.Time // when it was last seen deaf to orders
	asked   int       // questions that this machine has put to a stuttering replicator
}

// model is a shop with one database. Its loop stands in for the kubelets, the scheduler and the StatefulSet controller.
type model struct {
	t         *testing.T
	client    *fake.Clientset
	machines  []*machine
	seed      uint64
	preferred atomic.Pointer[machine] // as the leader

	mu     sync.Mutex
	random map[string]*rand.Rand  // by purpose
	pods   map[types.UID]*machine // every pod of the database that was ever started
	db     *machine
}

func newModel(t *testing.T, seed uint64) *model {
	m := &model{t: t, client: fake.NewClientset(), seed: seed, random: map[string]*rand.Rand{}, pods: map[types.UID]*machine{}}
	for i, name := range names {
		m.machines = append(m.machines, &machine{name: name, freezer: &freezer{frozen: map[types.UID]bool{}}, heard: time.Now()})
		m.must(m.client.Tracker().Add(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{
			Addresses:  []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address(i)}},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		}}))
		m.must(m.client.Tracker().Add(lease(name, 0)))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { m.run(ctx) })
	for _, x := range m.machines {
		m.start(x, time.Second)
	}
	t.Cleanup(func() {
		cancel()
		wg.Wait()
		for _, x := range m.machines {
			m.kill(x)
		}
	})
	time.Sleep(125 * s) // until the promises are the short ones, and the records have forgotten the start
	return m
}

func lease(name string, version int) *coordinationv1.Lease {
	return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{
		Name: name, Namespace: corev1.NamespaceNodeLease, ResourceVersion: fmt.Sprint(version),
	}}
}

func (m *model) must(err error) {
	if err != nil {
		m.t.Error(err)
	}
}

func locked[T any](m *model, f func() T) T {
	m.mu.Lock()
	defer m.mu.Unlock()
	return f()
}

func (m *model) faultsOf(x *machine) faults { return locked(m, func() faults { return x.faults }) }

func (m *model) set(x *machine, f faults) {
	m.mu.Lock()
	defer m.mu.Unlock()
	x.faults = f
}

// chance draws from a sequence of its own for each purpose. Goroutines that wake at the same fake instant run in any
// order, so with one shared sequence the same seed would give each of them other numbers in each run.
func (m *model) chance(purpose string) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.random[purpose] == nil {
		m.random[purpose] = rand.New(rand.NewPCG(m.seed, uint64(crc32.ChecksumIEEE([]byte(purpose)))))
	}
	return m.random[purpose].Float64()
}

// around returns between a half and one and a half of mean.
func (m *model) around(purpose string, mean time.Duration) time.Duration {
	if mean == 0 {
		return 0
	}
	return time.Duration(float64(mean) * (0.5 + m.chance(purpose)))
}

func (m *model) machine(name string) *machine { return m.machines[slices.Index(names, name)] }

func (m *model) node(x *machine) *corev1.Node {
	object, err := m.client.Tracker().Get(corev1.SchemeGroupVersion.WithResource("nodes"), "", x.name)
	m.must(err)
	return object.(*corev1.Node)
}

func (m *model) answers(x *machine) bool {
	return locked(m, func() bool { return x.monitor != nil && !x.faults.atollFrozen && !x.faults.off && !x.faults.unplugged })
}

// leader stands in for Raft and for the handover from an unfit leader.
func (m *model) leader() *machine {
	if x := m.preferred.Load(); x != nil && m.answers(x) && !unfit.Aside(m.node(x)) {
		return x
	}
	for _, x := range m.machines {
		if m.answers(x) && !unfit.Aside(m.node(x)) {
			return x
		}
	}
	return nil
}

// exchange waits for a question and its answer over TCP, whose timeout doubles with each loss.
func (m *model) exchange(ctx context.Context, topic string, from, to *machine) (retransmitted, ok bool) {
	a, b := m.faultsOf(from), m.faultsOf(to)
	purpose := fmt.Sprint(topic, " from ", from.name, " to ", to.name)
	took := time.Millisecond + m.around(purpose, a.cpu) + m.around(purpose, b.cpu)
	for range 2 {
		for lost := 0; lost < 8 && a.loss+b.loss > 0 && m.chance(purpose) > (1-a.loss)*(1-b.loss); lost++ {
			took += retry.Exact(200*time.Millisecond, time.Minute, lost)
			retransmitted = true
		}
	}
	if a.off || b.off {
		took = time.Hour
	}
	m.await(ctx, from, func(f faults) bool { return f.unplugged || f.cutFrom == to.name })
	m.await(ctx, to, func(f faults) bool { return f.unplugged || f.cutFrom == from.name })
	return retransmitted, retry.Sleep(ctx, took)
}

func (m *model) ask(ctx context.Context, from, to *machine) (fitness.Answer, error) {
	retransmitted, ok := m.exchange(ctx, "report", from, to)
	monitor := locked(m, func() *fitness.Monitor { return to.monitor })
	switch {
	case !ok || m.faultsOf(to).atollFrozen:
		<-ctx.Done()
		return fitness.Answer{}, ctx.Err()
	case monitor == nil:
		return fitness.Answer{}, syscall.ECONNREFUSED
	}
	return fitness.Answer{Report: monitor.Report(), Retransmitted: retransmitted}, nil
}

func diskTrouble(f faults) fitness.Trouble {
	switch {
	case f.diskFails:
		return fitness.Trouble{Cause: "its disk fails"}
	case f.flush > time.Second:
		return fitness.Trouble{Cause: "its disk is slow", Delay: f.flush}
	}
	return fitness.Trouble{}
}

func (m *model) askReplicator(ctx context.Context, from, to *machine, order fitness.Order) (fitness.Statement, error) {
	_, ok := m.exchange(ctx, "replicator", from, to)
	if !ok {
		return fitness.Statement{}, ctx.Err()
	}
	if m.faultsOf(to).replicatorGone {
		return fitness.Statement{}, fitness.ErrGone
	}
	f := m.faultsOf(to)
	stutters := f.replicatorStutters && locked(m, func() bool { from.asked++; return from.asked%2 == 1 })
	if f.replicatorFrozen || f.deafToOrders || stutters {
		<-ctx.Done()
		return fitness.Statement{}, fitness.ErrHung
	}
	for _, uid := range order.Pods {
		m.must(errors.Join(to.freezer.Freeze(types.UID(uid)), to.freezer.Kill(types.UID(uid))))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if order.ID != "" {
		to.stopped = order.ID
	}
	return fitness.Statement{Trouble: diskTrouble(to.faults), Stopped: to.stopped}, nil
}

// await returns when a fault has ended, as a call to a hung disk or process does.
func (m *model) await(ctx context.Context, x *machine, hangs func(faults) bool) {
	for hangs(m.faultsOf(x)) && retry.Sleep(ctx, 100*time.Millisecond) {
	}
}

func (m *model) newMonitor(x *machine, fence *failover.Fence) *fitness.Monitor {
	disk := &fitness.Check{Within: 600 * time.Millisecond, Late: fitness.Trouble{Cause: "its disk is slow"}}
	disk.Work = func(ctx context.Context) fitness.Trouble {
		m.await(ctx, x, func(f faults) bool { return f.flush >= time.Hour })
		f := m.faultsOf(x)
		// Go's race detector can crash when two timers of zero length fire at once in a synctest bubble.
		if f.flush > 0 {
			retry.Sleep(ctx, m.around("flush on "+x.name, f.flush))
		}
		return diskTrouble(faults{diskFails: f.diskFails})
	}
	replicator := &fitness.Check{Within: fitness.SlowService, Late: fitness.Trouble{Cause: "its replicator hangs", Symptom: true}}
	replicator.Work = func(ctx context.Context) fitness.Trouble {
		m.await(ctx, x, func(f faults) bool { return f.replicatorFrozen })
		return fitness.Trouble{}
	}
	return fitness.NewMonitor(fitness.Config{
		Self: x.name, Quorum: func() bool { return true }, Suspicion: func() fitness.Trouble { return fitness.Trouble{} },
		Stop: func(order fitness.Order) bool { return !m.faultsOf(x).deafToOrders && fence.Stop(order) },
		Compute: func(ctx context.Context) {
			retry.Sleep(ctx, 20*time.Millisecond+m.around("computation on "+x.name, m.faultsOf(x).cpu))
		},
		Disks: []*fitness.Check{disk}, Services: []*fitness.Check{fence.Check(), replicator},
		Servers: func() (servers []fitness.Server) {
			for _, other := range m.machines {
				node := m.node(other)
				servers = append(servers, fitness.Server{
					Name: other.name, Leads: m.leader() == other, Aside: unfit.Aside(node), Order: unfit.Of(node).Order,
				})
			}
			return servers
		},
		StatefulPods: func(name string) int {
			if m.database().name == name {
				return 1
			}
			return 0
		},
		Ask: func(ctx context.Context, name string) (fitness.Answer, error) { return m.ask(ctx, x, m.machine(name)) },
		AskReplicator: func(ctx context.Context, name string, order fitness.Order) (fitness.Statement, error) {
			return m.askReplicator(ctx, x, m.machine(name), order)
		},
	})
}

func (m *model) newHeartbeat(x *machine, fence *failover.Fence) *heartbeat.Heartbeat {
	return heartbeat.New(heartbeat.Config{
		Self: x.name, Renew: fence.Renew,
		Members: func() []heartbeat.Member {
			return []heartbeat.Member{{ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "c", Voter: true}}
		},
		Send: func(ctx context.Context, voter string) (heartbeat.Answer, error) {
			to := m.machine(voter)
			_, ok := m.exchange(ctx, "heartbeat", x, to)
			beats := locked(m, func() *heartbeat.Heartbeat { return to.beats })
			if !ok || beats == nil {
				return heartbeat.Answer{}, errors.New("no answer")
			}
			return beats.Hear(x.name)
		},
	})
}

// clientOf reaches the API only while the machine does.
func (m *model) clientOf(x *machine) *fake.Clientset {
	client := &fake.Clientset{}
	client.AddReactor("*", "*", func(action kubetesting.Action) (bool, runtime.Object, error) {
		if !m.answers(x) {
			return true, nil, errors.New("no route to host")
		}
		object, err := m.client.Invokes(action, nil)
		return true, object, err
	})
	return client
}

// start runs atoll on a machine. The process is ready after startup.
func (m *model) start(x *machine, startup time.Duration) {
	log := slog.New(slog.DiscardHandler)
	factory := informers.NewSharedInformerFactory(m.client, 0)
	core := factory.Core().V1()
	claims, volumes := core.PersistentVolumeClaims().Lister(), core.PersistentVolumes().Lister()
	movable := failover.Movable(core.Pods().Lister(), claims, volumes)
	fence := failover.NewFence(failover.FenceConfig{
		Node: x.name, Client: m.clientOf(x), Movable: movable, Freezer: x.freezer, Quick: func() bool { return true },
		Contact: func(ctx context.Context) error {
			leader := m.leader()
			if leader == nil {
				return errors.New("no leader")
			}
			if leader != x {
				m.exchange(ctx, "contact", x, leader)
			}
			return ctx.Err()
		},
	}, log)
	monitor, beats := m.newMonitor(x, fence), m.newHeartbeat(x, fence)
	controller := failover.New(failover.Config{
		Client: m.client, Factory: factory, Steady: fence.Steady, Guarded: func(string) bool { return true },
		Leading: func() bool { return m.leader() == x }, Quorum: func() bool { return true },
		Heard: func(n *corev1.Node) (time.Duration, bool) {
			return locked(m, func() time.Duration { return time.Since(m.machine(n.Name).heard) }), m.leader() == x
		},
		Answers: func(_ context.Context, addr netip.Addr) bool {
			f := m.faultsOf(m.machines[addr.As4()[3]-1])
			return !f.off && !f.unplugged
		},
		Silence: func(n *corev1.Node) (time.Duration, bool) { return beats.Silence(n.Name) },
		Removed: func(*corev1.Node) bool { return false }, Movable: movable,
		Standings: monitor.Standings, Claims: claims, Volumes: volumes,
		Needed: func(*corev1.Pod) bool { return true }, SoleCopies: func(string) []string { return nil },
	}, log)
	ctx, cancel := context.WithCancel(context.Background())
	factory.Start(ctx.Done())
	var wg sync.WaitGroup
	for _, run := range []func(context.Context, func()) error{fence.Run, beats.Run, monitor.Run, controller.Run} {
		wg.Go(func() { m.must(run(ctx, func() {})) })
	}
	wg.Go(func() {
		if retry.Sleep(ctx, startup) {
			monitor.Started()
		}
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	x.monitor, x.beats = monitor, beats
	x.stop = func() {
		cancel()
		wg.Wait()
		factory.Shutdown()
	}
}

// kill ends atoll without notice.
func (m *model) kill(x *machine) {
	m.mu.Lock()
	stop := x.stop
	x.monitor, x.beats, x.stop = nil, nil, nil
	m.mu.Unlock()
	if stop != nil {
		stop()
	}
}

// shutDown ends atoll in good order.
func (m *model) shutDown(x *machine) {
	locked(m, func() *fitness.Monitor { return x.monitor }).Stopping(m.t.Context())
	time.Sleep(2 * s)
	m.kill(x)
}

func (m *model) run(ctx context.Context) {
	round := 0
	for range loop.NowAndEvery(ctx, 250*time.Millisecond) {
		round++
		aside := 0
		for _, x := range m.machines {
			m.heartbeat(x, round)
			if unfit.Aside(m.node(x)) {
				aside++
			}
		}
		if aside > 1 {
			m.t.Errorf("%d servers are set aside", aside)
		}
		m.schedule()
		if running := m.running(); len(running) > 1 {
			m.t.Errorf("the database runs on %v", running)
		}
	}
}

func (m *model) heartbeat(x *machine, round int) {
	if !m.answers(x) {
		return
	}
	m.mu.Lock()
	x.heard = time.Now()
	m.mu.Unlock()
	if round%40 != 0 {
		return
	}
	m.must(m.client.Tracker().Update(coordinationv1.SchemeGroupVersion.WithResource("leases"), lease(x.name, round), corev1.NamespaceNodeLease))
	if m.node(x).Status.Conditions[0].Status != corev1.ConditionTrue {
		const ready = `{"status":{"conditions":[{"type":"Ready","status":"True"}]}}`
		_, err := m.client.CoreV1().Nodes().Patch(context.Background(), x.name, types.MergePatchType, []byte(ready), metav1.PatchOptions{}, "status")
		m.must(err)
	}
}

// schedule starts the database on the last untainted server, which is not the leader while all are well.
func (m *model) schedule() {
	_, err := m.client.Tracker().Get(corev1.SchemeGroupVersion.WithResource("pods"), "shop", "db-0")
	if err == nil {
		return
	}
	for _, x := range slices.Backward(m.machines) {
		if len(m.node(x).Spec.Taints) > 0 {
			continue
		}
		m.mu.Lock()
		uid := types.UID(fmt.Sprint("db-", len(m.pods)))
		m.pods[uid], m.db = x, x
		m.mu.Unlock()
		m.must(m.client.Tracker().Add(&corev1.Pod{Spec: corev1.PodSpec{NodeName: x.name}, ObjectMeta: metav1.ObjectMeta{
			Name: "db-0", Namespace: "shop", UID: uid, OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Controller: new(true)}},
		}}))
		return
	}
}

// running lists the machines on which a pod of the database could answer. A machine that is off, that hangs as a
// whole or that has lost its replicator, loses its pods. So does one that cannot stop them, once its volumes are gone.
func (m *model) running() (on []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for uid, x := range m.pods {
		x.freezer.mu.Lock()
		if x.faults.deafToOrders {
			x.deafAt = time.Now()
		}
		// A machine that has just recovered learns of its order with the next question.
		unconfirmed := time.Since(x.deafAt) < 2*s && unfit.Vacated(m.node(x))
		hangs := x.faults.atollFrozen && x.faults.replicatorFrozen
		if x.faults.off || x.faults.replicatorGone || hangs || unconfirmed {
			x.freezer.frozen[uid] = true
		}
		if !x.freezer.frozen[uid] {
			on = append(on, x.name)
		}
		x.freezer.mu.Unlock()
	}
	return on
}

func (m *model) database() *machine { return locked(m, func() *machine { return m.db }) }

func (m *model) tainted() (tainted []string) {
	for _, x := range m.machines {
		if len(m.node(x).Spec.Taints) > 0 {
			tainted = append(tainted, x.name)
		}
	}
	return tainted
}

// within waits in fake time for a condition, and returns how long that took.
func (m *model) within(limit time.Duration, what string, done func() bool) time.Duration {
	m.t.Helper()
	began := time.Now()
	for !done() {
		if time.Since(began) > limit {
			m.t.Fatalf("not within %s: %s; tainted: %v", limit, what, m.tainted())
		}
		time.Sleep(250 * time.Millisecond)
	}
	return time.Since(began)
}

// quiet runs trouble, and fails if meanwhile a server is tainted or the database moves.
func (m *model) quiet(what string, trouble func()) {
	m.t.Helper()
	pods := locked(m, func() int { return len(m.pods) })
	done := make(chan struct{})
	go func() {
		defer close(done)
		trouble()
		time.Sleep(30 * s)
	}()
	for failed := false; ; time.Sleep(250 * time.Millisecond) {
		select {
		case <-done:
			return
		default:
		}
		if !failed && (len(m.tainted()) > 0 || locked(m, func() int { return len(m.pods) }) != pods) {
			failed = true
			m.t.Errorf("%s: work has moved; tainted: %v", what, m.tainted())
		}
	}
}

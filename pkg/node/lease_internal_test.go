package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/kube/apiserver"
	"github.com/atollhq/atoll/pkg/kube/controllers"
	"github.com/atollhq/atoll/pkg/kube/election"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status/health"
)

// TestLostLeadershipEndsNothing runs a real API server, controller manager and scheduler in this process and takes the lead away from both
// again and again: 5 times, or 100 times with ATOLL_SOAK set, for each way in which a server comes to lead. After each loss both must stop
// and lead again, in the same process, and the controllers must work: a namespace gets its service account.
func TestLostLeadershipEndsNothing(t *testing.T) {
	cfg := config.Default()
	log := slog.New(slog.DiscardHandler)
	// The log is discarded, so an exit of an upstream component would otherwise fail the package without a word.
	exited := func(code int, stack []byte) { fmt.Fprintf(os.Stderr, "a component exits with %d:\n%s", code, stack) }
	if _, err := process.Init(process.Config{OnExit: exited}, log); err != nil {
		t.Fatal(err)
	}
	cfg.DataDir, cfg.NodeName, cfg.Audit = t.TempDir(), "test", false
	p := layout.New(cfg.DataDir)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := netip.MustParseAddr("192.0.2.1") // for the endpoint of the Service; nothing connects to it
	if _, err := pki.Ensure(cfg.DataDir, pki.Subject{NodeName: "test", APIServer: "https://" + listener.Addr().String()}, pki.NewClock(cfg.DataDir, time.Time{}), log); err != nil {
		t.Fatal(err)
	}
	if err := kubeargs.WriteServerFiles(cfg, p); err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(cfg.DataDir, "s")
	group := &run.Group{Log: log}
	store := group.Add(datastore.New(datastore.Config{Dir: p.Datastore, Socket: socket}, log))
	group.Add(apiserver.New(apiserver.Config{
		Args: kubeargs.APIServer(cfg, p, addr, "unix://"+socket), UserArgs: []string{"anonymous-auth=false"}, Listener: listener, IsOut: registration.IsRevoked,
	}, log), run.Needs(store))
	background(t, group)

	kcm, scheduler := kubeargs.ControllerManager(cfg, p), kubeargs.Scheduler(cfg, p)
	kcm["secure-port"], scheduler["secure-port"] = "0", "0"
	l := &leads{admin: lazyClient(t, p.AdminKubeconfig), adminFile: p.AdminKubeconfig, rounds: 5, log: log, work: map[string]election.Work{
		"kube-controller-manager": controllers.Manager(kcm, nil), "kube-scheduler": controllers.Scheduler(scheduler, nil),
	}}
	if os.Getenv("ATOLL_SOAK") != "" {
		l.rounds = 100
	}
	// Stopping an API server that is still starting ends the process, so a busy machine gets time.
	waitFor(t, 4*time.Minute, "the API answers", func() bool {
		return l.admin.CoreV1().RESTClient().Get().AbsPath("/readyz").Do(t.Context()).Error() == nil
	})
	// Both here, because a process can have one API server.
	t.Run("a server finds its API ready that answers nobody without a certificate", func(t *testing.T) {
		local := &health.APIProbe{URL: "https://" + listener.Addr().String() + "/readyz", CAFile: p.ServerCA.Cert, CertFile: p.AgentClient}
		waitFor(t, time.Minute, "it is ready", func() bool { return local.Check(t.Context()) == nil })
	})
	t.Run("an agent is deleted", l.deleted)
	t.Run("leases are stolen", l.stolen)
	t.Run("another server leads the datastore", l.followed)
}

// leads is what the ways to lead have in common.
type leads struct {
	admin     kubernetes.Interface
	adminFile string
	work      map[string]election.Work
	rounds    int
	log       *slog.Logger
}

func (l *leads) stolen(t *testing.T) {
	group := &run.Group{Log: l.log}
	var elections []*election.Election
	for name, work := range l.work {
		e := election.New(election.Config{
			Name: name, Identity: "test", Client: l.admin, Fatal: controllers.Stuck,
			LeaseDuration: 2 * time.Second, RenewDeadline: 1500 * time.Millisecond, RetryPeriod: 200 * time.Millisecond,
		}, work, l.log)
		elections = append(elections, e)
		group.Add(e, run.RestartableAfter(func(err error) bool { return !controllers.Stuck(err) }))
	}
	alive := background(t, group)

	var goroutines int
	leadAgain := func(after []int64) {
		for i, e := range elections {
			waitFor(t, time.Minute, e.Name()+" leads again", func() bool { alive(); return e.Leading() && e.Terms() > after[i] })
		}
	}
	terms := make([]int64, len(elections))
	leadAgain(terms)
	for round := range l.rounds {
		makeNamespace(t, l.admin, fmt.Sprintf("round-%d", round))
		if round == 1 {
			goroutines = runtime.NumGoroutine()
		}
		for i, e := range elections {
			terms[i] = e.Terms()
			steal(t, l.admin, e.Name())
		}
		leadAgain(terms) // a new term begins only after the work of the old one has ended
	}
	makeNamespace(t, l.admin, "end")
	if now := runtime.NumGoroutine(); now > goroutines+goroutines/5 {
		t.Errorf("%d goroutines after %d rounds, %d in the second", now, l.rounds, goroutines)
	}
}

// followed loses the lead at instants all over a start.
func (l *leads) followed(t *testing.T) {
	var leads atomic.Bool
	group := &run.Group{Log: l.log}
	var followers []*election.Follower
	for name, work := range l.work {
		f := election.Follow(election.FollowConfig{
			Name: name, Leads: leads.Load, Confirm: func(context.Context) error { return nil }, Fatal: controllers.Stuck,
		}, work, l.log)
		followers = append(followers, f)
		group.Add(f, run.RestartableAfter(func(err error) bool { return !controllers.Stuck(err) }))
	}
	alive := background(t, group)
	lead := func(yes bool) {
		leads.Store(yes)
		for _, f := range followers {
			waitFor(t, time.Minute, fmt.Sprintf("%s works: %t", f.Name(), yes), func() bool { alive(); return f.Working() == yes })
		}
	}
	began := time.Now()
	lead(true)
	makeNamespace(t, l.admin, "first-term")
	start := time.Since(began)
	lead(false)
	for round := range l.rounds {
		lead(true)
		<-time.After(start * time.Duration(round) / time.Duration(l.rounds)) // the instant
		lead(false)
	}
	lead(true)
	makeNamespace(t, l.admin, "last-term")
	t.Logf("a start takes %s", start.Round(time.Millisecond))
}

// background runs a group until the test ends. The function it returns fails the test when the group has ended before.
func background(t *testing.T, group *run.Group) (alive func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	var err error
	go func() {
		defer close(ended)
		err = group.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
		if err != nil {
			t.Errorf("the group ended with %v", err)
		}
	})
	return func() {
		t.Helper()
		select {
		case <-ended:
			t.FailNow() // the cleanup says why
		default:
		}
	}
}

func lazyClient(t *testing.T, kubeconfig string) kubernetes.Interface {
	t.Helper()
	client, err := connect(kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// steal makes somebody else the holder of a lease, until it expires.
func steal(t *testing.T, client kubernetes.Interface, name string) {
	t.Helper()
	waitFor(t, time.Minute, "the lease of "+name+" is taken away", func() bool {
		lease, err := client.CoordinationV1().Leases("kube-system").Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			return false
		}
		thief, now := "thief", metav1.NowMicro()
		lease.Spec.HolderIdentity, lease.Spec.RenewTime = &thief, &now
		_, err = client.CoordinationV1().Leases("kube-system").Update(t.Context(), lease, metav1.UpdateOptions{})
		return err == nil
	})
}

// makeNamespace shows that the controllers work: one of them gives each namespace a service account.
func makeNamespace(t *testing.T, client kubernetes.Interface, name string) {
	t.Helper()
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}
	if _, err := client.CoreV1().Namespaces().Create(t.Context(), ns, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	waitFor(t, time.Minute, "the service account of "+name, func() bool {
		_, err := client.CoreV1().ServiceAccounts(name).Get(t.Context(), "default", metav1.GetOptions{})
		return err == nil
	})
}

func waitFor(t *testing.T, limit time.Duration, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(limit); !done(); {
		if time.Now().After(end) {
			t.Fatalf("not within %s: %s", limit, what)
		}
		time.Sleep(20 * time.Millisecond) // polls a real process
	}
}

package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// pricesApp is a Deployment on a replicated claim. It runs beside the database, so that one cut hits both.
const pricesApp = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: prices}
spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prices}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: prices}}
  template:
    metadata: {labels: {app: prices}}
    spec:
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}}]
      containers:
        - name: main
          image: %s/shop/till:1
          env: [{name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}]
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: prices}}]
`

// TestShopFence cuts the database's node off for longer and longer, with a client beside every instance.
func TestShopFence(t *testing.T) {
	tier.Soak(t, 16*time.Minute)
	s := openShop(t, shopOptions{})
	s.work.commit("Prices", map[string]string{"apps/prices/app.yaml": "{}\n", "apps/prices/m.yaml": fmt.Sprintf(pricesApp, s.hub.address)})
	s.release = s.work.push()
	for _, seconds := range []time.Duration{1, 2, 3, 4, 5, 6, 8, 20} {
		s.awaitPromises("2s")
		if moved := s.cutDatabaseOff(seconds * time.Second); (moved && seconds <= 3) || (!moved && seconds == 20) {
			t.Errorf("after a cut of %d s, the database has moved: %t", seconds, moved)
		}
	}

	s.awaitPromises("2s")
	db, began := s.databaseNode(s.nodes[0]), time.Now()
	// Nothing freezes this instance, and only the volume's epoch keeps it from committing.
	inside := s.sellBeside(db)
	noError(t, errors.Join(db.Signal(t.Context(), unix.SIGSTOP), db.CutLAN()))
	s.awaitLogged(began, "volume mounted", s.others(db)...)
	s.awaitSelling()
	noError(t, db.HealLAN())
	time.Sleep(5 * time.Second)
	noError(t, db.Signal(t.Context(), unix.SIGCONT))
	s.awaitWhole()
	s.awaitSelling()
	s.wantAllSales()
	inside()

	s.work.commit("Patient", map[string]string{"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + "  failover: patient\n"})
	s.release = s.work.push()
	s.awaitPromises("12s")
	if s.cutDatabaseOff(8*time.Second) || !s.cutDatabaseOff(30*time.Second) {
		t.Error("a patient site must outlast a cut of 8 s, and not one of 30 s")
	}
	s.awaitTrading(shopName)
}

// sellBeside sells through the pod of pricesApp on a node, which reaches the database there during a cut. The result
// ends the sales, and fails the test if an acknowledged one is lost.
func (s *shop) sellBeside(n *lab.Node) (check func()) {
	process, err := n.Status(s.t.Context())
	noError(s.t, err)
	address := s.on(n, "kubectl", "-n", "shop", "get", "pod", "-l", "app=prices", "-o", "jsonpath={.items[0].status.podIP}")
	sales := &salesLog{netns: fmt.Sprintf("/proc/%d/ns/net", process.PID), address: strings.TrimSpace(address) + ":8080", reserved: 1e9}
	sales.patience.Store(int64(10 * time.Second))
	ctx, stop := context.WithCancel(s.t.Context())
	var selling sync.WaitGroup
	selling.Go(func() { sales.run(ctx) })
	eventually(s.t, time.Minute, "a sale beside the database", func() error {
		if last, _ := sales.streak(); last.err != nil || last.number == 0 {
			return errors.Join(errors.New("none yet"), last.err)
		}
		return nil
	})
	return func() {
		stop()
		selling.Wait()
		sales.netns, sales.address = s.sales.netns, s.sales.address
		if lost, err := sales.lost(s.t.Context()); err != nil || len(lost) > 0 {
			s.t.Errorf("sales of the old instance are lost: %v %v", lost, err)
		}
	}
}

// instance is a pod, with the times of its first and last answer to a client on its own node.
type instance struct {
	app         string
	first, last time.Time
}

// witness asks every instance of the database and of pricesApp twenty times a second.
type witness struct {
	mu        sync.Mutex
	instances []*instance // the older first
}

func (w *witness) watch(ctx context.Context, s *shop, ask *lab.Node) {
	var clients sync.WaitGroup
	defer clients.Wait()
	known := map[string]bool{}
	for range loop.NowAndEvery(ctx, 200*time.Millisecond) {
		var pods corev1.PodList
		if s.get(ask, "/api/v1/namespaces/shop/pods?labelSelector=app+in+(db,prices)", &pods) != nil {
			continue // an election
		}
		for _, pod := range pods.Items {
			if pod.Status.PodIP == "" || known[string(pod.UID)] {
				continue
			}
			known[string(pod.UID)] = true
			i := &instance{app: pod.Labels["app"]}
			w.mu.Lock()
			w.instances = append(w.instances, i)
			w.mu.Unlock()
			node := s.nodes[slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n.Hostname() == pod.Spec.NodeName })]
			clients.Go(func() {
				for range loop.NowAndEvery(ctx, 50*time.Millisecond) {
					if asked := time.Now(); instanceAnswers(ctx, node, i.app, pod.Status.PodIP) {
						w.mu.Lock()
						if i.last = time.Now(); i.first.IsZero() {
							i.first = asked
						}
						w.mu.Unlock()
					}
				}
			})
		}
	}
}

// instanceAnswers needs a byte from the process, since the kernel accepts connections for a frozen one.
func instanceAnswers(ctx context.Context, node *lab.Node, app, ip string) bool {
	port, question := "8080", "GET /none HTTP/1.0\r\n\r\n"
	if app == "db" {
		port, question = "5432", "\x00\x00\x00\x08\x04\xd2\x16\x2f" // SSLRequest
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := node.Dial(ctx, "tcp", net.JoinHostPort(ip, port))
	if err != nil {
		return false
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if _, err = io.WriteString(conn, question); err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	return err == nil
}

func (w *witness) awaitAnswers(t *testing.T) {
	t.Helper()
	called := time.Now()
	eventually(t, 3*time.Minute, "answers of both apps", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, app := range []string{"db", "prices"} {
			if !slices.ContainsFunc(w.instances, func(i *instance) bool { return i.app == app && i.last.After(called) }) {
				return errors.New("none of " + app)
			}
		}
		return nil
	})
}

// cutDatabaseOff fails the test if an instance answers after its successor has, or if a sale is lost.
func (s *shop) cutDatabaseOff(length time.Duration) (moved bool) {
	s.t.Helper()
	db := s.databaseNode(s.nodes[0])
	var w witness
	var watching sync.WaitGroup
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	watching.Go(func() { w.watch(ctx, s, s.others(db)[0]) })
	w.awaitAnswers(s.t)
	leads := s.vipHolder() == db
	noError(s.t, db.CutLAN())
	began := time.Now()
	time.Sleep(length)
	if length >= 20*time.Second {
		if out, _ := db.Exec(ctx, "atoll", "status"); !strings.Contains(out, "2 pods of StatefulSets or with replicated volumes are paused") {
			s.t.Errorf("the status of the node that is cut off:\n%s", out)
		}
	}
	noError(s.t, db.HealLAN())
	s.awaitSelling()
	if _, froze := s.logged(began, "this node is cut off", db); froze {
		s.awaitLogged(began, "in contact again", db)
	}
	s.awaitWhole()
	w.awaitAnswers(s.t)
	stop()
	watching.Wait()
	s.logf("cut of %s (leader: %t): freezes %v; no sales for %v", length, leads, s.freezes(began), s.sales.outages(began))
	for n, old := range w.instances {
		for _, next := range w.instances[n+1:] {
			if next.app != old.app || next.first.IsZero() {
				continue
			}
			moved = true
			s.logf("%s: the last old answer at %.1f s, the first new one at %.1f s", old.app, old.last.Sub(began).Seconds(), next.first.Sub(began).Seconds())
			if !old.last.Before(next.first) {
				s.t.Errorf("%s has answered beside its successor", old.app)
			}
		}
	}
	s.wantAllSales()
	return moved
}

// awaitPromises waits until every server is in service and has made this promise.
func (s *shop) awaitPromises(promise string) {
	s.t.Helper()
	eventually(s.t, 6*time.Minute, "promises of "+promise, func() error {
		var nodes corev1.NodeList
		err := s.get(s.nodes[0], "/api/v1/nodes", &nodes)
		for _, n := range nodes.Items {
			if got := n.Annotations["atoll.dev/freezes-after"]; got != promise || len(n.Spec.Taints) > 0 {
				err = fmt.Errorf("%s has promised %q, and has the taints %v", n.Name, got, n.Spec.Taints)
			}
		}
		return err
	})
}

var pausedFor = regexp.MustCompile(`in contact again.* paused=(\S+)`)

// freezes returns the node and the length of each freeze that has ended since a time.
func (s *shop) freezes(since time.Time) (all []string) {
	for _, n := range s.nodes {
		log, err := n.Logs()
		noError(s.t, err)
		for line := range strings.Lines(log) {
			if len(stampsOf(line, since, "in contact again")) > 0 {
				all = append(all, n.Hostname()+" "+pausedFor.FindStringSubmatch(line)[1])
			}
		}
	}
	return all
}

// TestShopKeepsItsDatabase puts a site with quick failover through disturbances in which no node is lost.
func TestShopKeepsItsDatabase(t *testing.T) {
	tier.Soak(t, 10*time.Minute)
	s := openShop(t, shopOptions{})
	for _, c := range []struct {
		name    string
		disturb func()
	}{{"saturated CPUs", s.saturateCPUs}, {"a restarted switch", s.restartSwitch}, {"a rolling upgrade", s.upgradeInTurn}} {
		s.awaitPromises("2s")
		began := time.Now()
		c.disturb()
		s.awaitSelling()
		s.awaitWhole()
		s.logf("%s: freezes %v; %d of %d sales refused", c.name, s.freezes(began), len(s.sales.refused(began)), len(s.sales.since(began)))
		for _, text := range []string{`action="take out of service"`, "volume mounted"} {
			if at, found := s.logged(began, text, s.nodes...); found {
				t.Errorf("%s: %s at %s", c.name, text, at)
			}
		}
	}
	s.wantAllSales()
	s.awaitTrading(shopName)
}

// restartSwitch cuts all links for half a minute. The port of the database's node opens eight seconds after the others.
func (s *shop) restartSwitch() {
	db := s.databaseNode(s.nodes[0])
	noError(s.t, s.site.CutLAN())
	time.Sleep(30 * time.Second)
	for _, n := range s.others(db) {
		noError(s.t, n.HealLAN())
	}
	time.Sleep(8 * time.Second)
	noError(s.t, db.HealLAN())
}

// saturateCPUs runs eight busy loops on each node for a minute.
func (s *shop) saturateCPUs() {
	var busy sync.WaitGroup
	for _, n := range s.nodes {
		busy.Go(func() {
			script := `for i in 1 2 3 4 5 6 7 8; do while :; do :; done & all="$all $!"; done; sleep 60; kill $all`
			if out, err := n.Exec(s.t.Context(), "sh", "-c", script); err != nil {
				s.t.Errorf("busy loops: %v: %s", err, out)
			}
		})
	}
	busy.Wait()
}

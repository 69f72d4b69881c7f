package fleet_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/tests/images/restaurant"
	"github.com/atollhq/atoll/tests/lab"
)

// stockClients are the clients of tests/images/restaurant/lan.js. What a screen or the printer gets counts as a sale.
var stockClients = []string{"database", "cache", "broker", "screen 1", "screen 2", "screen 3", "printer"}

// stockSteadyAfter is a second more than an order may take: until then its refusal may still come.
const stockSteadyAfter = 3 * time.Second

// restaurantShop is a shop with tests/images/restaurant beside the reconnecting till.
type restaurantShop struct {
	*shop
	clients map[string]*salesLog
	stopLAN func()
	// lastDead is the server that has had the least time to make its quick promise.
	lastDead *lab.Node
}

func restaurantImage(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("ATOLL_RESTAURANT")
	if dir == "" {
		t.Skip("set ATOLL_RESTAURANT to the directory that `scripts/peers Restaurant` prints")
	}
	archive, err := restaurant.Build(t.Context(), dir)
	noError(t, err)
	return archive
}

// openRestaurant returns when the restaurant's pods are ready. Its LAN starts with restartLAN.
func openRestaurant(t *testing.T, o shopOptions) *restaurantShop {
	t.Helper()
	o.restaurant = true
	r := &restaurantShop{shop: openShop(t, o), clients: map[string]*salesLog{}, stopLAN: func() {}}
	for _, name := range stockClients {
		r.clients[name] = r.sales.another("", 0, 0)
	}
	_, err := r.nodes[0].ExecInput(t.Context(), restaurant.Manifest, "atoll", "kubectl", "-n", "shop", "create", "--validate=false", "-f", "-")
	noError(t, err)
	t.Cleanup(func() { r.stopLAN() })
	r.awaitPods()
	return r
}

// restartLAN gives all clients new connections, and waits until each has been served for 4 s. By then the other
// servers know the connections to the virtual IP.
func (r *restaurantShop) restartLAN() {
	r.t.Helper()
	r.stopLAN()
	argv := append([]string{"--net=" + r.sales.netns}, restaurant.LAN(os.Getenv("ATOLL_RESTAURANT"), r.vip.String())...)
	cmd := exec.Command("nsenter", argv...)
	cmd.Stderr = r.t.Output()
	input, err := cmd.StdinPipe()
	noError(r.t, err)
	ledger, err := cmd.StdoutPipe()
	noError(r.t, err)
	began := time.Now()
	noError(r.t, cmd.Start())
	var reading sync.WaitGroup
	reading.Go(func() { r.readLedger(json.NewDecoder(ledger)) })
	r.stopLAN = sync.OnceFunc(func() {
		err := input.Close()
		reading.Wait()
		if err = errors.Join(err, cmd.Wait()); err != nil {
			r.t.Errorf("the restaurant's LAN: %v", err)
		}
	})
	eventually(r.t, 2*time.Minute, "the restaurant's clients", func() error {
		for name, client := range r.clients {
			if last, length := client.streak(); last.err != nil || min(length, last.began.Sub(began)) < 4*time.Second {
				return errors.Join(errors.New(name+" is not served"), last.err)
			}
		}
		return nil
	})
}

func (r *restaurantShop) readLedger(ledger *json.Decoder) {
	for {
		var line struct {
			Client, Error string
			Number, Ended int64
		}
		if ledger.Decode(&line) != nil {
			return
		}
		s := sale{number: line.Number, began: time.UnixMilli(line.Number), ended: time.UnixMilli(line.Ended)}
		if line.Error != "" {
			s.err = errors.New(line.Error)
		}
		r.clients[line.Client].add(s)
	}
}

// unserved returns an error for each client that has not been served steadily since a fault.
func (r *restaurantShop) unserved(fault time.Time, clients []string) (err error) {
	for _, name := range clients {
		if _, steady := r.clients[name].resumed(fault, stockSteadyAfter); !steady {
			last, _ := r.clients[name].streak()
			err = errors.Join(err, fmt.Errorf("%s is not served; its last outcome was at %s", name, last.ended.UTC().Format(time.TimeOnly)), last.err)
		}
	}
	return err
}

// hungCalls counts the calls that hang in the order APIs of some nodes.
func (r *restaurantShop) hungCalls(nodes ...*lab.Node) (hung int) {
	r.t.Helper()
	pods, err := r.podsThrough(nodes[0])
	noError(r.t, err)
	ctx, cancel := context.WithTimeout(r.t.Context(), 30*time.Second)
	defer cancel()
	for _, n := range nodes {
		i := slices.IndexFunc(pods, func(p corev1.Pod) bool { return p.Labels["app"] == "orders" && p.Spec.NodeName == n.Hostname() })
		if i < 0 {
			r.t.Fatalf("%s has no order API", n.Name())
		}
		transport := &http.Transport{DialContext: n.Dial, DisableKeepAlives: true}
		answer, err := new(salesLog).send(ctx, transport, http.MethodGet, "http://"+pods[i].Status.PodIP+":8080/orders/hung")
		noError(r.t, err)
		count, err := strconv.Atoi(answer)
		noError(r.t, err)
		hung += count
	}
	return hung
}

// wantAllSales includes the orders that went through the pool.
func (r *restaurantShop) wantAllSales() {
	r.t.Helper()
	orders := *r.shop
	orders.sales = r.clients["database"]
	orders.wantAllSales()
	r.shop.wantAllSales()
}

func (r *restaurantShop) podsThrough(n *lab.Node) ([]corev1.Pod, error) {
	var pods corev1.PodList
	err := r.get(n, "/api/v1/namespaces/shop/pods", &pods)
	return pods.Items, err
}

// awaitPods returns the pods when all are ready, and none is missing or ending.
func (r *restaurantShop) awaitPods() (pods []corev1.Pod) {
	r.t.Helper()
	want := map[string]int{"db": 1, "cache": 1, "broker": 1, "till": 2, "orders": len(r.nodes)}
	eventually(r.t, 3*time.Minute, "the restaurant's pods", func() (err error) {
		for _, n := range r.nodes { // a server that revive has brought back while it was starting is set aside
			if err := r.readmit(n); err != nil {
				return err
			}
		}
		pods, err = r.podsThrough(r.nodes[0])
		found := map[string]int{}
		for _, pod := range pods {
			found[pod.Labels["app"]]++
			ready := func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue }
			if pod.DeletionTimestamp != nil || !slices.ContainsFunc(pod.Status.Conditions, ready) {
				return fmt.Errorf("%s is not ready", pod.Name)
			}
		}
		if err == nil && !maps.Equal(found, want) {
			err = fmt.Errorf("the apps have %v pods", found)
		}
		return err
	})
	return pods
}

// arrange puts the database, the cache and the broker on one node, and exactly one till API on the node that will die.
func (r *restaurantShop) arrange(servers, victim *lab.Node) {
	r.t.Helper()
	var strays, tillsThere, tillsElsewhere []string
	for _, pod := range r.awaitPods() {
		switch app := pod.Labels["app"]; {
		case app == "orders":
		case app == "till" && pod.Spec.NodeName == victim.Hostname():
			tillsThere = append(tillsThere, pod.Name)
		case app == "till":
			tillsElsewhere = append(tillsElsewhere, pod.Name)
		case pod.Spec.NodeName != servers.Hostname():
			strays = append(strays, pod.Name)
		}
	}
	r.replacePods(strays, r.others(servers)...)
	switch len(tillsThere) {
	case 0:
		r.replacePods(tillsElsewhere[:1], r.others(victim)...)
	case 2:
		r.replacePods(tillsThere[:1], victim)
	}
}

// replacePods deletes pods, and keeps their successors off some nodes.
func (r *restaurantShop) replacePods(pods []string, barred ...*lab.Node) {
	r.t.Helper()
	if len(pods) == 0 {
		return
	}
	r.setCordons(true, barred)
	r.on(r.nodes[0], append([]string{"kubectl", "-n", "shop", "delete", "pod", "--wait=false"}, pods...)...)
	r.awaitPods()
	r.setCordons(false, barred)
}

func (r *restaurantShop) setCordons(cordoned bool, nodes []*lab.Node) {
	r.t.Helper()
	for _, n := range nodes {
		eventually(r.t, time.Minute, "the cordon of "+n.Hostname(), func() error {
			return r.editNode(n, func(node *corev1.Node) bool { node.Spec.Unschedulable = cordoned; return true })
		})
	}
}

// revive switches a dead server on. It removes the server's taint as an operator may, because the wait doubles with
// each death.
func (r *restaurantShop) revive(n *lab.Node) {
	r.t.Helper()
	r.start(n)
	r.lastDead = n
	eventually(r.t, 6*time.Minute, "the return of "+n.Hostname(), func() error {
		if err := n.Ready(r.t.Context()); err != nil {
			return err
		}
		return r.editNode(n, func(node *corev1.Node) bool {
			before := len(node.Spec.Taints)
			node.Spec.Taints = slices.DeleteFunc(node.Spec.Taints, isOutOfService)
			return len(node.Spec.Taints) < before
		})
	})
	r.awaitWhole()
}

func isOutOfService(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService }

// awaitQuick waits until all servers are in service, and some have made the promise of quick failover.
func (s *shop) awaitQuick(servers ...*lab.Node) {
	s.t.Helper()
	const patientPromise = "12s"
	eventually(s.t, 6*time.Minute, "quick promises", func() error {
		var nodes corev1.NodeList
		err := s.get(s.nodes[0], "/api/v1/nodes", &nodes)
		for _, node := range nodes.Items {
			promise := node.Annotations[promiseAnnotation]
			wanted := slices.ContainsFunc(servers, func(n *lab.Node) bool { return n.Hostname() == node.Name })
			if len(node.Spec.Taints) > 0 || promise == "" || (wanted && promise == patientPromise) {
				err = fmt.Errorf("%s has promised %q, and has the taints %v", node.Name, promise, node.Spec.Taints)
			}
		}
		return err
	})
}

// leader is vipHolder without the cost of a command.
func (s *shop) leader() (leader *lab.Node) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "a holder of the virtual IP", func() error {
		holders := s.holders()
		if len(holders) != 1 {
			return fmt.Errorf("%d servers hold it", len(holders))
		}
		leader = holders[0]
		return nil
	})
	return leader
}

// steadyFollower returns a follower that was not the last to die.
func (r *restaurantShop) steadyFollower(leader *lab.Node) *lab.Node {
	followers := r.others(leader, r.lastDead)
	if db := r.databaseNode(leader); slices.Contains(followers, db) {
		return db
	}
	return followers[0]
}

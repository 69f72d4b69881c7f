package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/tests/lab"
)

// stockGrace is how much later than the reconnecting till a stock client may resume, and still be measured.
const stockGrace = 5 * time.Second

// death is a case of the benchmark in which one server loses its power.
type death struct {
	name, title string
	// leads and serves say whether the server is the leader, and whether it runs the database, the cache and the broker.
	leads, serves bool
}

// deaths returns the cases in an order in which each leaves the next little to move and to wait for.
func deaths() []death {
	return []death{
		{"node", "A follower with the database, the cache and the broker dies", false, true},
		{"follower", "A follower without them dies", false, false},
		{"leader", "The leader with the database, the cache and the broker dies", true, true},
	}
}

// restaurantBench measures one binary.
type restaurantBench struct {
	*restaurantShop
	*shopBench
	column string
}

func (b restaurantBench) measureDeath(d death) {
	var victim *lab.Node
	hung := 0
	for measured := false; !measured; {
		leader := b.leader()
		// The successor of a leader may be any server, and only a steady one goes by quick promises.
		servers, steady := leader, b.nodes
		victim = leader
		if !d.leads {
			victim = b.steadyFollower(leader)
			steady = []*lab.Node{leader, victim}
		}
		if d.serves {
			servers = victim
		}
		b.arrange(servers, victim)
		b.awaitWhole()
		b.restartLAN()
		b.awaitQuick(steady...)
		if measured = b.leader() == leader; measured {
			hung = b.observeDeath(d, victim)
		}
	}
	b.wantAllSales()
	b.stopLAN()
	if hung > 0 {
		b.on(b.others(victim)[0], "kubectl", "-n", "shop", "delete", "pods", "-l", "app=orders", "--wait=false")
	}
	b.revive(victim)
}

// observeDeath returns how many calls and clients of the order API hang afterwards.
func (b restaurantBench) observeDeath(d death, victim *lab.Node) (hung int) {
	left := b.others(victim)
	takenOut := b.watchTaint(left[0], victim)
	b.logf("%s dies; %s leads", victim.Hostname(), b.leader().Hostname())
	l := timeline{shop: b.shop, fault: time.Now()}
	b.kill(victim)
	// A follower's death may harm a sale as late as the moment at which its pods are replaced.
	l.add("the node is out of service", takenOut())
	b.awaitSelling()
	till, _ := b.sales.resumed(l.fault, 0)
	for b.unserved(l.fault, stockClients) != nil && time.Since(till) < stockGrace+stockSteadyAfter {
		time.Sleep(100 * time.Millisecond)
	}
	stock := timeline{shop: b.shop, fault: till}
	stock.addClients("pg's pool", l.fault, b.clients["database"])
	stock.addClients("ioredis", l.fault, b.clients["cache"])
	stock.addClients("MQTT's publisher and subscriber", l.fault, b.clients["broker"])
	stock.addClients("all WebSocket screens", l.fault, b.clients["screen 1"], b.clients["screen 2"], b.clients["screen 3"])
	stock.addClients("the MQTT printer on the LAN", l.fault, b.clients["printer"])
	unserved := b.unserved(l.fault, stockClients[:3])
	hung = b.hungCalls(left...)

	if d.serves {
		l.addDatabase(b.databaseNode(left[0]))
	}
	l.add("**the reconnecting till sells**", till)
	b.record(d.title+", s", b.column, slices.Concat(l.milestones, stock.milestones, []milestone{{"calls that hang afterwards, count", float64(hung)}}))
	if unserved != nil {
		hung++
	}
	return hung
}

// addClients adds by how much the last of some clients has resumed later than the timeline's beginning.
func (l *timeline) addClients(name string, fault time.Time, clients ...*salesLog) {
	name = "after that till: " + name
	var times []time.Time
	for _, client := range clients {
		at, steady := client.resumed(fault, stockSteadyAfter)
		if !steady {
			l.add(name)
			return
		}
		times = append(times, at)
	}
	l.add(name, slices.MaxFunc(times, time.Time.Compare))
}

// watchTaint returns a function that waits until a node is out of service, and returns since when it is.
func (s *shop) watchTaint(through, n *lab.Node) (await func() time.Time) {
	api, err := s.site.API(through)
	noError(s.t, err)
	client, err := corev1client.NewForConfigAndClient(&rest.Config{Host: lab.OwnServer}, &http.Client{Transport: api.Transport()})
	noError(s.t, err)
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	s.t.Cleanup(cancel)
	watch, err := client.Nodes().Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + n.Hostname()})
	noError(s.t, err)
	return func() time.Time {
		defer api.Close()
		defer watch.Stop()
		for event := range watch.ResultChan() {
			if node, ok := event.Object.(*corev1.Node); ok && slices.ContainsFunc(node.Spec.Taints, isOutOfService) {
				return time.Now()
			}
		}
		s.t.Fatal(errors.Join(fmt.Errorf("%s was not taken out of service", n.Hostname()), ctx.Err()))
		return time.Time{}
	}
}

// measureMove counts what the patient till is refused while work moves the database.
func (b restaurantBench) measureMove(title string, work func()) {
	b.stopLAN()
	patient, stop := b.startPatientTill()
	began := time.Now()
	work()
	stop()
	for _, o := range patient.outages(began) {
		b.logf("the patient till was refused for %s", o)
	}
	b.record(title, b.column, []milestone{
		{"sales of the patient till", float64(len(patient.since(began)))},
		{"**refused**", float64(len(patient.refused(began)))},
		{"the slowest, s", patient.slowest(began).Seconds()},
	})
	b.wantAllSales()
}

func (b restaurantBench) measureDrain() {
	b.awaitPods()
	b.awaitWhole()
	b.measureMove("A drain moves the database", b.drainDatabase)
}

func (b restaurantBench) measureHostUpdate() {
	b.awaitPods()
	b.awaitWhole()
	b.measureMove("A host update reboots all servers", func() {
		out, err := b.updateHosts(b.reboot)
		if err != nil {
			b.t.Fatalf("the host update: %v\n%s", err, strings.TrimSpace(out))
		}
	})
}

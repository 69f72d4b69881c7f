package fleet_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestShopBenchmark measures seconds without a sale, and prints where they go. It fails on a lost sale or a false
// failover, and never on a time. scripts/bench-shop starts it.
func TestShopBenchmark(t *testing.T) {
	tier.Manual(t, "ATOLL_BENCH_SHOP")
	faults := os.Getenv("ATOLL_BENCH_SHOP")
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ATOLL_BENCH_ROUNDS"), "3"))
	if err != nil || rounds < 1 {
		t.Fatal("ATOLL_BENCH_ROUNDS must be a positive number")
	}
	lossFor, err := time.ParseDuration(cmp.Or(os.Getenv("ATOLL_BENCH_LOSS_FOR"), "1h"))
	if err != nil || lossFor <= 0 {
		t.Fatal("ATOLL_BENCH_LOSS_FOR must be a positive duration, such as 10m")
	}
	benchmarks := map[string]func(*shop){
		"node": func(s *shop) {
			s.benchmark("the database's node dies, a follower", rounds, func() []milestone { return s.killDatabaseNode(false) })
		},
		"leader": func(s *shop) {
			s.benchmark("the database's node dies, the leader", rounds, func() []milestone { return s.killDatabaseNode(true) })
		},
		"power": func(s *shop) { s.benchmark("all three lose power", rounds, s.cutPower) },
		"loss":  func(s *shop) { s.loseFrames(lossFor) },
	}
	var deaths []string
	var cases []sickCase
	busiest := false
	for fault := range strings.SplitSeq(faults, ",") {
		named := sickCasesNamed(fault)
		switch {
		case benchmarks[fault] != nil:
			deaths = append(deaths, fault)
		case fault == "busiest":
			busiest = true
		case len(named) > 0:
			cases = append(cases, named...)
		default:
			t.Fatalf("ATOLL_BENCH_SHOP has %q; use node, leader, power, loss, busiest, sick, or a case of "+
				"TestShopSickServer such as disk-hang/db, separated by commas", fault)
		}
	}
	if len(deaths) > 0 {
		t.Run("faults", func(t *testing.T) {
			s := openShop(t, shopOptions{noChecks: true}) // the same shop for every binary
			for _, fault := range deaths {
				benchmarks[fault](s)
				s.wantAllSales()
			}
		})
	}
	if busiest {
		t.Run("busiest", func(t *testing.T) {
			b := openBusyShop(t)
			b.benchmark("a follower with six databases dies", rounds, b.killBusiestNode)
		})
	}
	if len(cases) > 0 {
		t.Run("sicknesses", func(t *testing.T) { openSickShop(t).benchmarkSicknesses(cases, rounds) })
	}
}

// sickCasesNamed takes "sick" for every sickness of the database's node.
func sickCasesNamed(name string) (cases []sickCase) {
	for _, s := range sicknesses() {
		for _, place := range sickPlaces() {
			c := sickCase{s, place}
			if name == c.String() || (name == "sick" && place == placeDB) {
				cases = append(cases, c)
			}
		}
	}
	return cases
}

// benchmarkSicknesses prints a row for each case. A shop that stays closed is a result, and no failure.
func (s *shop) benchmarkSicknesses(cases []sickCase, rounds int) {
	table := "\n| Sickness | Closed, s | Sales resume, s | Succeed afterwards, % | Named at the hub, s |\n|---|---|---|---|---|\n"
	for _, c := range cases {
		var closed, resumed, share, named []float64
		for range rounds {
			s.awaitFailoverReady()
			p := s.choosePatient(c.place)
			r := p.suffer(c.sickness)
			s.logf("%s: %s", c, r)
			p.restore(false)
			s.wantAllSales()
			closed = append(closed, r.closed.Seconds())
			if r.steady() {
				resumed, share = append(resumed, r.resumed.Seconds()), append(share, 100*r.share())
			}
			if r.named > 0 {
				named = append(named, r.named.Seconds())
			}
		}
		table += fmt.Sprintf("| %s | %s | %s | %s | %s |\n", c, medianCell(closed), medianCell(resumed), medianCell(share), medianCell(named))
	}
	fmt.Printf("%s\nEach cell: median (min to max), rounds. A sickness lasts at most %s.\n\n", table, longestSickness)
}

func medianCell(values []float64) string {
	slices.Sort(values)
	n := len(values)
	if n == 0 {
		return "did not occur"
	}
	return fmt.Sprintf("%.1f (%.1f to %.1f), %d", (values[(n-1)/2]+values[n/2])/2, values[0], values[n-1], n)
}

// milestone is the end of one wait, in seconds after the fault. It is negative if the event did not occur.
type milestone struct {
	name    string
	seconds float64
}

// timeline collects the milestones of one round.
type timeline struct {
	*shop
	fault      time.Time
	milestones []milestone
}

func (l *timeline) add(name string, times ...time.Time) {
	m := milestone{name, -1}
	if len(times) > 0 {
		m.seconds = max(0, times[0].Sub(l.fault).Seconds())
	}
	l.milestones = append(l.milestones, m)
}

func (l *timeline) addLogged(name, text string, nodes ...*lab.Node) {
	l.add(name, l.logTimes(l.fault, text, nodes...)...)
}

// addRecovery adds the steps from the database's volume to the end of the last outage.
func (l *timeline) addRecovery(db *lab.Node) {
	l.addLogged("the volume is mounted", "volume mounted", db)
	log := l.on(db, "kubectl", "-n", "shop", "logs", "--timestamps", "db-0")
	l.add("PostgreSQL starts", stampsOf(log, l.fault, "starting PostgreSQL")...)
	l.add("PostgreSQL has recovered", stampsOf(log, l.fault, "ready to accept connections")...)
	for _, app := range []string{"db", "till"} {
		var pods corev1.PodList
		noError(l.t, l.get(db, "/api/v1/namespaces/shop/pods?labelSelector=app%3D"+app, &pods))
		var ready []time.Time
		for _, pod := range pods.Items {
			for _, c := range pod.Status.Conditions {
				if c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue && c.LastTransitionTime.After(l.fault) {
					ready = append(ready, c.LastTransitionTime.Add(500*time.Millisecond)) // stored in whole seconds
				}
			}
		}
		slices.SortFunc(ready, time.Time.Compare)
		l.add(app+" passes its readiness probe (±0.5)", ready...)
	}
	outages := l.sales.outages(l.fault.Add(-time.Second))
	if len(outages) == 0 {
		l.t.Fatal("the fault has refused no sale")
	}
	l.logf("no sales for %v", outages)
	l.add("**sales resume**", outages[len(outages)-1].to)
	l.log()
}

func (l *timeline) addFirstAndLast(name string, times []time.Time) {
	slices.SortFunc(times, time.Time.Compare)
	l.add("the first "+name, times...)
	slices.Reverse(times)
	l.add("the last "+name, times...)
}

func (l *timeline) log() {
	for _, m := range l.milestones {
		l.t.Logf("%6.1f s  %s", m.seconds, m.name)
	}
}

// awaitFailoverReady waits for the short promises of a binary that knows them.
func (s *shop) awaitFailoverReady() {
	if _, quick := s.logged(time.Time{}, "name=failover-mode", s.nodes[0]); quick {
		s.awaitPromises("4s")
	} else {
		s.awaitPromises("12s")
	}
	s.awaitWhole()
	s.awaitSelling()
}

// placeDatabase moves the database to the leader, or away from it.
func (s *shop) placeDatabase(onLeader bool) *lab.Node {
	leader := s.vipHolder()
	if (s.databaseNode(leader) == leader) != onLeader {
		barred := []string{leader.Hostname()}
		if others := s.others(leader); onLeader {
			barred = []string{others[0].Hostname(), others[1].Hostname()}
		}
		s.on(leader, append([]string{"kubectl", "cordon"}, barred...)...)
		s.on(leader, "kubectl", "-n", "shop", "delete", "pod", "db-0")
		s.awaitSelling()
		s.on(leader, append([]string{"kubectl", "uncordon"}, barred...)...)
	}
	s.awaitFailoverReady()
	if db := s.databaseNode(leader); (db == s.vipHolder()) == onLeader {
		return db
	}
	return s.placeDatabase(onLeader) // the leader has changed meanwhile
}

func (s *shop) killDatabaseNode(asLeader bool) []milestone {
	dead := s.placeDatabase(asLeader)
	left := s.others(dead)
	s.logf("%s dies; %s leads", dead.Hostname(), s.vipHolder().Hostname())
	l := timeline{shop: s, fault: time.Now()}
	s.kill(dead)
	s.awaitSelling()
	l.addLogged("another server leads, if the leader died", "datastore leader elected", left...)
	l.addLogged("another server has the virtual IP, likewise", "this server holds the site's address", left...)
	l.addLogged("the node is fenced", `action="take out of service"`, left...)
	l.addLogged("the database's pod is deleted", "pod=db-0 node="+dead.Hostname(), left...)
	l.addRecovery(s.databaseNode(left[0]))
	s.start(dead)
	s.awaitFailoverReady() // a node that has died often stays out of service for five minutes
	return l.milestones
}

func (s *shop) cutPower() []milestone {
	l := timeline{shop: s, fault: time.Now()}
	s.kill(s.nodes...)
	s.start(s.nodes...)
	l.add("the lab has started atoll on all nodes", time.Now())
	s.awaitSelling()
	db := s.databaseNode(s.nodes[0])
	l.addLogged("a server leads", "datastore leader elected", s.nodes...)
	l.addLogged("the API is ready on the database's node", `"component ready" name=kube-apiserver`, db)
	l.addLogged("the kubelet runs there", `"component ready" name=kubelet`, db)
	l.addLogged("a server has the virtual IP", "this server holds the site's address", s.nodes...)
	l.addRecovery(db)
	return l.milestones
}

// benchmark prints a table of each milestone's median and range.
func (s *shop) benchmark(title string, rounds int, round func() []milestone) {
	var all [][]milestone
	for range rounds {
		s.awaitWhole()
		s.awaitSelling()
		all = append(all, round())
	}
	s.awaitWhole()
	table := fmt.Sprintf("\n| %s | seconds after the fault: median (min to max), rounds |\n|---|---|\n", title)
	for i, m := range all[0] {
		var seconds []float64
		for _, milestones := range all {
			if milestones[i].seconds >= 0 {
				seconds = append(seconds, milestones[i].seconds)
			}
		}
		table += fmt.Sprintf("| %s | %s |\n", m.name, medianCell(seconds))
	}
	fmt.Println(table)
}

// loseFrames makes every node's link lose 5 % of the frames in each direction, and counts failovers.
func (s *shop) loseFrames(duration time.Duration) {
	s.awaitFailoverReady()
	lossy := lab.Quality{Loss: 0.05}
	noError(s.t, s.site.ShapeLAN(lab.Shape{To: lossy, From: lossy}))
	began := time.Now()
	time.Sleep(duration)
	table := fmt.Sprintf("\n| 5 %% loss for %s | count |\n|---|---|\n", duration)
	for _, event := range []struct{ name, text string }{
		{"changes of the leader", "self=true"},
		{"times that a server took the virtual IP", "this server holds the site's address"},
		{"nodes marked as silent", `action="mark as silent"`},
		{"nodes taken out of service", `action="take out of service"`},
		{"moves of the database", "volume mounted"},
	} {
		times := s.logTimes(began, event.text, s.nodes...)
		table += fmt.Sprintf("| %s | %d |\n", event.name, len(times))
		if len(times) > 0 {
			s.t.Errorf("%s: at %v", event.name, times)
		}
	}
	table += fmt.Sprintf("| freezes | %d %v |\n", len(s.logTimes(began, "this node is cut off", s.nodes...)), s.freezes(began))
	fmt.Printf("%s| sales refused or slower than 2 s | %d of %d |\n\n", table, len(s.sales.refused(began)), len(s.sales.since(began)))
	noError(s.t, s.site.HealLAN())
}

package fleet_test

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("ATOLL_BENCH_ROUNDS"), "3"))
	if err != nil || rounds < 1 {
		t.Fatal("ATOLL_BENCH_ROUNDS must be a positive number")
	}
	lossFor, err := time.ParseDuration(cmp.Or(os.Getenv("ATOLL_BENCH_LOSS_FOR"), "5m"))
	if err != nil || lossFor <= 0 {
		t.Fatal("ATOLL_BENCH_LOSS_FOR must be a positive duration, such as 10m")
	}
	faults := strings.Split(os.Getenv("ATOLL_BENCH_SHOP"), ",")
	known := []string{"node", "leader", "follower", "drain", "host", "patroni", "loss", "power", "busiest"}
	var sick []sickCase
	for _, fault := range faults {
		named := sickCasesNamed(fault)
		if sick = append(sick, named...); len(named) == 0 && !slices.Contains(known, fault) {
			t.Fatalf("ATOLL_BENCH_SHOP has %q; use %s, sick, or a case of TestShopSickServer such as disk-hang/db, separated by commas",
				fault, strings.Join(known, ", "))
		}
	}
	wanted := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(faults, name) })
	}
	binaries := []string{binary(t)}
	if beside := os.Getenv("ATOLL_BENCH_BESIDE"); beside != "" {
		binaries = append(binaries, beside)
	}
	b := newShopBench(t, binaries)

	// One shop runs at a time, because a second one doubles the time in which a pod starts on two cores.
	inTurn := func(name string, measure func(t *testing.T, binary, column string)) {
		for i, binary := range binaries {
			// A repeated name would get a "#", which the hub's data directory must not contain.
			t.Run(fmt.Sprint(name, "-", i+1), func(t *testing.T) { measure(t, binary, b.columns[i]) })
		}
	}
	if wanted("node", "leader", "follower", "drain", "host") {
		inTurn("restaurant", func(t *testing.T, binary, column string) { b.measureRestaurant(t, binary, column, rounds, wanted) })
	}
	if wanted("patroni") {
		t.Run("patroni", func(t *testing.T) { b.measurePatroni(t, rounds) })
	}
	if wanted("loss") {
		inTurn("loss", func(t *testing.T, binary, column string) { b.measureLoss(t, binary, column, lossFor) })
	}
	if len(b.results) > 0 {
		fmt.Printf("\n%s\n", b.tables())
	}

	for i, binary := range binaries {
		t.Setenv("ATOLL_E2E_BINARY", binary)
		if wanted("power") {
			t.Run("power "+b.columns[i], func(t *testing.T) {
				s := openShop(t, shopOptions{noChecks: true}) // the same shop for every binary
				s.benchmark("all three lose power", rounds, s.cutPower)
				s.wantAllSales()
			})
		}
		if wanted("busiest") {
			t.Run("busiest "+b.columns[i], func(t *testing.T) {
				s := openBusyShop(t)
				s.benchmark("a follower with six databases dies", rounds, s.killBusiestNode)
			})
		}
		if len(sick) > 0 {
			t.Run("sicknesses "+b.columns[i], func(t *testing.T) { openSickShop(t).benchmarkSicknesses(sick, rounds) })
		}
	}
}

func newShopBench(t *testing.T, binaries []string) *shopBench {
	root, err := lab.Repository()
	noError(t, err)
	b := &shopBench{file: filepath.Join(root, "out", "bench", "shop.md")}
	noError(t, os.MkdirAll(filepath.Dir(b.file), 0o755))
	for _, binary := range binaries {
		out, err := exec.CommandContext(t.Context(), binary, "version").Output()
		noError(t, err)
		version, _, _ := strings.Cut(string(out), " (")
		if slices.Contains(b.columns, version) {
			version += ", beside"
		}
		b.columns = append(b.columns, version)
	}
	return b
}

// measureRestaurant takes the cases in turn, so that a run that is cut short has some rounds of each.
func (b *shopBench) measureRestaurant(t *testing.T, binary, column string, rounds int, wanted func(...string) bool) {
	r := restaurantBench{shopBench: b, column: column}
	r.restaurantShop = openRestaurant(t, shopOptions{binary: binary, noChecks: true, beforeStart: func(n *lab.Node) { allowHostUpdates(t, n) }})
	for range rounds {
		for _, d := range deaths() {
			if wanted(d.name) {
				r.measureDeath(d)
			}
		}
		if wanted("drain") {
			r.measureDrain()
		}
	}
	if wanted("host") {
		r.measureHostUpdate()
	}
}

func (b *shopBench) measurePatroni(t *testing.T, rounds int) {
	p := openPatroniShop(t)
	p.awaitWhole()
	for range rounds {
		p.measureDeath(b)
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

// addDatabase adds the steps from the database's volume to the end of its recovery.
func (l *timeline) addDatabase(db *lab.Node) {
	l.addLogged("the volume is mounted", "volume mounted", db)
	log := l.on(db, "kubectl", "-n", "shop", "logs", "--timestamps", "db-0")
	started, recovered := stampsOf(log, l.fault, "starting PostgreSQL"), stampsOf(log, l.fault, "ready to accept connections")
	l.add("PostgreSQL starts", started...)
	l.add("PostgreSQL has recovered", recovered...)
	if len(started) > 0 && len(recovered) > 0 {
		l.milestones = append(l.milestones, milestone{"PostgreSQL's recovery alone", recovered[0].Sub(started[0]).Seconds()})
	} else {
		l.add("PostgreSQL's recovery alone")
	}
}

// addRecovery adds the steps from the database's volume to the end of the last outage.
func (l *timeline) addRecovery(db *lab.Node) {
	l.addDatabase(db)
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

// awaitFailoverReady waits for the quick promises of all servers.
func (s *shop) awaitFailoverReady() {
	s.awaitQuick(s.nodes...)
	s.awaitWhole()
	s.awaitSelling()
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

// measureLoss makes every node's link lose 5 % of the frames in each direction. It fails if anything moves.
func (b *shopBench) measureLoss(t *testing.T, binary, column string, duration time.Duration) {
	s := openShop(t, shopOptions{binary: binary, noChecks: true, customers: true})
	s.awaitFailoverReady()
	before := s.placement()
	lossy := lab.Quality{Loss: 0.05}
	noError(t, s.site.ShapeLAN(lab.Shape{To: lossy, From: lossy}))
	began := time.Now()
	time.Sleep(duration)
	var figures []milestone
	for _, till := range s.sales.tills() {
		sales, refused := float64(len(till.since(began))), float64(len(till.refused(began)))
		figures = append(figures, milestone{"requests to " + till.prefix + "/sale", sales}, milestone{"**refused at " + till.prefix + "/sale, %**", 100 * refused / sales})
	}
	for _, event := range []struct{ name, text string }{
		{"changes of the leader", "self=true"},
		{"times that a server took the virtual IP", "this server holds the site's address"},
	} {
		times := s.logTimes(began, event.text, s.nodes...)
		figures = append(figures, milestone{event.name, float64(len(times))})
		if len(times) > 0 {
			t.Errorf("%s: at %v", event.name, times)
		}
	}
	b.record(fmt.Sprintf("5 %% loss for %s", duration), column, append(figures, milestone{"freezes", float64(len(s.freezes(began)))}))
	noError(t, s.site.HealLAN())
	if after := s.placement(); after != before {
		t.Errorf("before the loss:\n%s\nafter it:\n%s", before, after)
	}
	s.wantAllSales()
}

// placement returns a text that changes when a pod is replaced, or a node is marked as silent.
func (s *shop) placement() string {
	return s.on(s.nodes[0], "kubectl", "-n", "shop", "get", "pods", "-o", `jsonpath={range .items[*]}{.metadata.name} {.metadata.uid}{"\n"}{end}`) +
		s.on(s.nodes[0], "kubectl", "get", "nodes", "-o", `jsonpath={.items[*].status.conditions[?(@.type=="Ready")].lastTransitionTime}`)
}

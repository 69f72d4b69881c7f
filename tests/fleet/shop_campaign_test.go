package fleet_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	// toldWithin is how long sales may fail before the hub must say so.
	toldWithin = 60 * time.Second
	// clearedWithin is how long the hub may go on saying "cannot trade" while every sale succeeds.
	clearedWithin = 30 * time.Second
	// sellsWithin bounds the shop's own repair, once it has what it needs.
	sellsWithin = 5 * time.Minute
	// stepsPerMaintenance rations the one step that takes as long as ten others.
	stepsPerMaintenance = 100
)

// fault is what the campaign has done to a node.
type fault string

const (
	poweredOff fault = "off"
	lanCut     fault = "cut"
	slowLink   fault = "slow"
	sick       fault = "sick"
)

// conditions are what the campaign has done to the shop and not yet undone.
type conditions struct {
	faults       map[*lab.Node]fault
	uplinkCut    bool
	providerDown bool
	// refusing is the rollout of a till that passes its probe and refuses sales, until it is undone or replaced.
	refusing string
	// hurt are the nodes that have had a fault since the site was last whole. With two of them the current copies or
	// the right to move the database may be out of reach, and the manual then promises no sale.
	hurt map[*lab.Node]bool
}

func (c conditions) with(kinds ...fault) (n int) {
	for _, f := range c.faults {
		if slices.Contains(kinds, f) {
			n++
		}
	}
	return n
}

func (c conditions) refusesSales() bool { return c.refusing != "" || c.providerDown }

// releasable reports whether the site hears of a release, can start pods, and can find the release good.
func (c conditions) releasable() bool {
	return !c.uplinkCut && !c.providerDown && c.with(slowLink) == 0 && (len(c.faults) == 0 || len(c.hurt) == 1)
}

// mustSell does not count a slow link: the manual promises the site's progress, and no sale within two seconds.
func (c conditions) mustSell() bool {
	return !c.refusesSales() && c.with(slowLink) == 0 && (len(c.faults) == 0 || len(c.hurt) == 1)
}

func (c conditions) reachesHub() bool { return !c.uplinkCut && c.with(poweredOff, lanCut) < 3 }

// rightCause reports whether a verdict explains sales that have failed for a minute under these conditions.
func (c conditions) rightCause(t api.SiteTrade) bool {
	switch {
	case c.with(slowLink) > 0: // some of the servers' checks may pass
		return t.State == wire.CannotTrade || t.State == wire.AtRisk
	case t.State != wire.CannotTrade:
		return false
	case c.with(poweredOff, lanCut) >= 2:
		return t.Cause == wire.CauseNoQuorum
	case len(c.hurt) == 0 && c.refusesSales():
		return t.Cause == "CheckFailed"
	case t.Cause == "ServerUnfit":
		hurt := slices.Collect(maps.Keys(c.hurt))
		return slices.ContainsFunc(hurt, func(n *lab.Node) bool { return strings.HasPrefix(t.Text, n.Hostname()+" ") })
	}
	return slices.Contains([]string{"VolumeUnavailable", "AppStopped", "CheckFailed"}, t.Cause)
}

// campaign is a random sequence of faults, repairs and releases on one shop.
type campaign struct {
	*shop
	conditions
	pay, signs *worktree
	provider   *paymentProvider
	random     *rand.Rand
	done       int // steps
	versions   int
	upgrades   int
	// crashed is set while the repository has a till that the shop has rolled back.
	crashed bool
	// undone is set after the first undo. Until then no good release may take its place, since few steps allow one.
	undone bool
	// outages counts the steps after which sales failed and the hub gave the right cause.
	outages int
	// patient is set while a server has a sickness.
	patient *patient

	mu       sync.Mutex
	falseNos []string
}

// Random power cuts, replacements, cuts, restarts, sicknesses, dumps, wrong clocks, damaged files, good, bad and
// overlapping releases of three owners, outages of the payment provider, maintenance, recoveries and restores.
// ATOLL_STEPS is their number and ATOLL_SEED selects them. ATOLL_CAMPAIGN_FOR ends the campaign early, after a duration.
// ATOLL_CAMPAIGN_WITHOUT lists kinds of step to leave out, such as the long "maintenance,restore".
func TestShopCampaign(t *testing.T) {
	tier.Soak(t, 20*time.Minute)
	steps, err := strconv.Atoi(cmp.Or(os.Getenv("ATOLL_STEPS"), "200"))
	noError(t, err)
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("ATOLL_SEED"), fmt.Sprint(rand.Uint32())), 10, 64)
	noError(t, err)
	limit, err := time.ParseDuration(cmp.Or(os.Getenv("ATOLL_CAMPAIGN_FOR"), "1000h"))
	noError(t, err)
	t.Logf("ATOLL_SEED=%d", seed)

	began := time.Now()
	c := &campaign{random: rand.New(rand.NewPCG(seed, 0))}
	openShop(t, withOperations(t, shopOptions{deploy: c.deploy, sickly: true}))
	c.faults, c.hurt = map[*lab.Node]fault{}, map[*lab.Node]bool{}
	c.equip = c.prepareHostUpdates
	var watching sync.WaitGroup
	watching.Go(c.watchForFalseAlarms)
	t.Cleanup(watching.Wait)

	kinds, took, opened := map[string]int{}, map[string]time.Duration{}, time.Now()
	var unrecorded []outage
	defer func() {
		all := c.sales.since(time.Time{})
		t.Logf("ATOLL_SEED=%d: %d steps passed in %s, %d with an outage that the hub explained; %d of %d sales acknowledged; %v", seed, c.done,
			time.Since(began).Round(time.Second), c.outages, len(all)-len(c.sales.refused(time.Time{})), len(all), kinds)
		t.Logf("time by kind of step: %v", took)
	}()
	for c.done < steps && time.Since(began) < limit && !t.Failed() {
		next, node := c.draw(kinds)
		c.logf("step %d: %s (%s); before it: %s", c.done+1, next.name, node.Hostname(), c.describe())
		from, slow := time.Now(), c.with(slowLink, sick) > 0
		next.do(node)
		c.settle()
		// With a slow link or a sick server the till gives up before the trade check does. A burned shop leaves no record
		// of its end.
		if slow || c.with(slowLink, sick) > 0 || next.name == "restore" {
			unrecorded = append(unrecorded, outage{from: from, to: time.Now()})
		}
		if !t.Failed() {
			c.done++
			took[next.name] += time.Since(from).Round(time.Second)
			kinds[next.name]++
		}
	}
	if !t.Failed() && c.patient != nil {
		c.cure()
	}
	ended := time.Now()
	if !t.Failed() && c.releasable() && c.refusing == "" {
		c.awaitAssigned()
	}
	if !t.Failed() && c.reachesHub() && c.with(poweredOff, lanCut) < 2 {
		time.Sleep(time.Minute - time.Since(ended)) // a new leader gathers the other servers' records
		c.wantAvailabilityOfTill(opened, toldWithin, func(o outage) bool {
			return slices.ContainsFunc(unrecorded, func(u outage) bool { return u.from.Before(o.to) && o.from.Before(u.to) })
		})
	}
}

func (c *campaign) describe() string {
	var parts []string
	for _, n := range c.nodes {
		parts = append(parts, n.Hostname()+" "+string(cmp.Or(c.faults[n], "well")))
	}
	return fmt.Sprintf("%v, uplink cut: %t, provider down: %t, refusing release: %q", parts, c.uplinkCut, c.providerDown, c.refusing)
}

// watchForFalseAlarms runs beside the steps, since a wrong "cannot trade" may be over when a step ends.
func (c *campaign) watchForFalseAlarms() {
	for ; c.t.Context().Err() == nil; time.Sleep(time.Second) {
		t, err := c.hubVerdict()
		said := time.Now()
		// A connected site is silent while nothing changes, so the hub cannot tell a cut uplink from a lasting outage.
		if err != nil || t.State != wire.CannotTrade || len(c.site.Cuts()) > 0 {
			continue
		}
		// A sale that hangs is not in the log yet, and the hub may know of the outage first.
		last, length := c.sales.streak()
		for ; last.began.Before(said) && c.t.Context().Err() == nil; last, length = c.sales.streak() {
			time.Sleep(100 * time.Millisecond)
		}
		if length -= last.ended.Sub(said); last.err == nil && length > clearedWithin {
			c.mu.Lock()
			c.falseNos = append(c.falseNos, fmt.Sprintf("at %s, after %s of sales: %s", said.UTC().Format(time.TimeOnly), length, t.Text))
			c.mu.Unlock()
		}
	}
}

// settle waits until the till and the hub agree on the outcome of a step, and checks that no sale is lost.
func (c *campaign) settle() {
	if c.with(slowLink) > 0 { // a sale with a payment then takes seconds, and passes the check if it takes less than five
		defer c.sales.setPatience(c.sales.setPatience(5 * time.Second))
	}
	began := time.Now()
	for ; ; time.Sleep(500 * time.Millisecond) {
		last, length := c.sales.streak()
		length = min(length, time.Since(began))
		t, err := c.hubVerdict()
		noError(c.t, err)
		if last.err == nil && length > 5*time.Second && c.sellsAsItShould(t, length) {
			break
		}
		if last.err != nil && c.failsAsItShould(t, length) {
			break
		}
		if time.Since(began) > sellsWithin && c.mustSell() {
			c.t.Fatalf("no steady sales after %s: %v; the hub says: %s", sellsWithin, last.err, t.Line(time.Now()))
		}
		if time.Since(began) > 2*toldWithin && !c.mustSell() { // sales come and go, as behind a slow link
			break
		}
	}
	t, _ := c.hubVerdict()
	c.logf("after %s the hub says: %s; no sales for %v", time.Since(began).Round(time.Second), t.Line(time.Now()), c.sales.outages(began))
	if len(c.faults) == 0 && len(c.hurt) > 0 && c.refusing == "" {
		c.awaitWhole()
		clear(c.hurt)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.falseNos) > 0 {
		c.t.Fatalf("the hub said that the shop cannot trade %s", c.falseNos[0])
	}
}

func (c *campaign) sellsAsItShould(t api.SiteTrade, length time.Duration) bool {
	if c.reachesHub() && (t.State == wire.CannotTrade || (t.State == wire.CanTrade && c.with(poweredOff, lanCut) > 0)) {
		if length > 2*toldWithin {
			c.t.Fatalf("sales have succeeded for %s, and the hub says: %s", length, t.Line(time.Now()))
		}
		return false
	}
	lost, err := c.sales.lost(c.t.Context())
	if len(lost) > 0 {
		c.t.Fatalf("%d acknowledged sales are lost without a word, the first of %s", len(lost), lost[0].ended.UTC().Format(time.TimeOnly))
	}
	return err == nil
}

func (c *campaign) failsAsItShould(t api.SiteTrade, length time.Duration) bool {
	told := c.rightCause(t)
	if c.reachesHub() && !told && length > toldWithin {
		c.t.Fatalf("sales have failed for %s, and the hub says: %s: %s", length, t.Cause, t.Line(time.Now()))
	}
	if c.mustSell() || length < 15*time.Second || (c.reachesHub() && !told) {
		return false
	}
	if c.reachesHub() {
		c.outages++
	}
	return true
}

// step is one thing that can happen to the shop. do gets a random node for which when is true.
type step struct {
	name   string
	weight int
	when   func(*lab.Node) bool
	do     func(*lab.Node)
}

// draw favours the kinds of step that have not been done, so that a short campaign has the rare ones too.
func (c *campaign) draw(done map[string]int) (step, *lab.Node) {
	var urn []step
	for _, s := range c.steps() {
		if done[s.name] == 0 {
			s.weight += 8
		}
		if slices.Contains(strings.Split(os.Getenv("ATOLL_CAMPAIGN_WITHOUT"), ","), s.name) {
			continue
		}
		if slices.ContainsFunc(c.nodes, s.when) && (c.patient == nil || s.fitsSickness()) {
			urn = append(urn, slices.Repeat([]step{s}, s.weight)...)
		}
	}
	s := urn[c.random.IntN(len(urn))]
	nodes := slices.DeleteFunc(slices.Clone(c.nodes), func(n *lab.Node) bool { return !s.when(n) })
	return s, nodes[c.random.IntN(len(nodes))]
}

func (c *campaign) steps() []step {
	has := func(f fault) func(*lab.Node) bool { return func(n *lab.Node) bool { return c.faults[n] == f } }
	spare := func(n *lab.Node) bool { return c.faults[n] == "" && len(c.faults) < 2 }
	always := func(holds bool) func(*lab.Node) bool { return func(*lab.Node) bool { return holds } }
	hurt := func(f fault, do func(*lab.Node) error) func(*lab.Node) {
		return func(n *lab.Node) { c.faults[n], c.hurt[n] = f, true; noError(c.t, do(n)) }
	}
	heal := func(do func(*lab.Node) error) func(*lab.Node) {
		return func(n *lab.Node) { delete(c.faults, n); noError(c.t, do(n)) }
	}
	ctx, slow := c.t.Context(), lab.Shape{To: lab.Quality{Delay: 400 * time.Millisecond}}
	releasable := c.releasable()
	whole := releasable && len(c.hurt) == 0 && c.refusing == ""
	return []step{
		{"power off", 4, spare, hurt(poweredOff, func(n *lab.Node) error { return n.Kill(ctx) })},
		{"power on", 8, has(poweredOff), heal(func(n *lab.Node) error { return n.Start(ctx) })},
		{"cut the LAN", 2, spare, hurt(lanCut, (*lab.Node).CutLAN)},
		{"heal the LAN", 8, has(lanCut), heal((*lab.Node).HealLAN)},
		{"slow a link", 1, spare, hurt(slowLink, func(n *lab.Node) error { return n.ShapeLAN(slow) })},
		{"mend the slow link", 10, has(slowLink), heal((*lab.Node).HealLAN)},
		{"sicken", 8, always(whole), c.sicken},
		{"cure", 12, has(sick), func(*lab.Node) { c.cure() }},
		{"dump", 2, always(whole), func(*lab.Node) { c.nightlyDump() }},
		{"wrong clock", 2, always(whole), c.bootWithWrongClock},
		{"damaged files", 2, always(whole), c.bootWithDamagedFiles},
		{"cut the uplink", 2, always(!c.uplinkCut), func(*lab.Node) { c.uplinkCut = true; noError(c.t, c.site.CutWAN()) }},
		{"heal the uplink", 6, always(c.uplinkCut), func(*lab.Node) { c.healUplink() }},
		{"restart", 4, has(""), c.restart},
		{"power cut", 2, always(true), func(*lab.Node) { c.powerCut() }},
		{"blank replacement", 2, c.replaceable, func(n *lab.Node) { delete(c.faults, n); c.hurt[n] = true; c.replace(n) }},
		{"good release", 3, always(releasable && (c.refusing == "" || c.undone)), func(*lab.Node) { c.goodRelease() }},
		{"crashing release", 1, always(releasable && c.refusing == ""), func(*lab.Node) { c.crashingRelease() }},
		{"refusing release", 1, always(releasable && c.refusing == ""), func(*lab.Node) { c.refusingRelease() }},
		{"bad push", 2, always(releasable && c.refusing == ""), func(*lab.Node) { c.badPush() }},
		{"overlapping pushes", 2, always(releasable && c.refusing == ""), func(*lab.Node) { c.overlappingPushes() }},
		{"fail the provider", 2, always(releasable && c.refusing == ""), func(*lab.Node) { c.failProvider() }},
		{"mend the provider", 12, always(c.providerDown), func(*lab.Node) { c.setProviderDown(false) }},
		{"maintenance", 1, always(whole && c.upgrades <= c.done/stepsPerMaintenance), func(*lab.Node) { c.maintenance() }},
		{"undo", 12, always(releasable && c.refusing != ""), func(*lab.Node) { c.undo() }},
		{"recovery", 12, c.recoverable, c.recoverOn},
		{"restore", 1, always(whole), func(*lab.Node) { c.restore() }},
	}
}

// healUplink waits for the site's pause between attempts, which the manual allows to be minutes.
func (c *campaign) healUplink() {
	c.uplinkCut = false
	healed := time.Now()
	noError(c.t, c.site.HealWAN())
	eventually(c.t, sellsWithin, "word from the site", func() error {
		if t, err := c.hubVerdict(); err != nil || !t.Current() {
			return errors.Join(errors.New("the verdict is old"), err)
		}
		return nil
	})
	c.logf("the hub has a current verdict %s after the uplink's return", time.Since(healed).Round(time.Second))
}

func (c *campaign) restart(n *lab.Node) {
	began := time.Now()
	noError(c.t, n.Restart(c.t.Context()))
	if len(c.faults) == 0 {
		c.awaitLogged(began, "node is ready", n)
	} else {
		c.hurt[n] = true // the site had no quorum meanwhile
	}
}

func (c *campaign) powerCut() {
	on := slices.DeleteFunc(slices.Clone(c.nodes), func(n *lab.Node) bool { return c.faults[n] == poweredOff })
	c.kill(on...)
	c.start(on...)
	for _, n := range on {
		c.hurt[n] = true
	}
}

// replaceable reports whether the two other nodes have all data.
func (c *campaign) replaceable(n *lab.Node) bool {
	hurt := slices.Collect(maps.Keys(c.hurt))
	return !c.refusesSales() && (len(hurt) == 0 || (len(hurt) == 1 && c.faults[n] == poweredOff))
}

func (c *campaign) nextVersion(suffix string) string {
	c.versions++
	return fmt.Sprint("v", c.versions, suffix)
}

func (c *campaign) goodRelease() {
	version := c.nextVersion("")
	c.refusing, c.crashed = "", false
	c.awaitPassed(c.pushApp(c.work, "till", c.tillFiles(version)))
	c.awaitSaleBy(version, 2*time.Minute)
}

func (c *campaign) crashingRelease() {
	c.awaitAssigned()
	files := c.tillFiles(c.nextVersion("-crash"))
	files["apps/till/app.yaml"] += "strategy: {progressDeadline: 20s}\n" // the site rolls back only at the deadline
	till := c.pushApp(c.work, "till", files)
	c.awaitApp("till", wire.StateRolledBack, "")
	c.awaitRollout(till.rollout, "halted, with one rollback", func(st api.RolloutStatus) bool {
		return st.State == api.RolloutHalted && st.Totals.RolledBack == 1
	})
	c.crashed = true
}

// refusingRelease is declared as planned downtime, so that the shop stays closed during the next faults.
func (c *campaign) refusingRelease() {
	c.awaitAssigned()
	c.work.commit("Plan downtime", c.edited("fleet.yaml", "strategy: {", "strategy: {verdict: ignore, "))
	c.refusing = c.pushApp(c.work, "till", c.tillFiles(c.nextVersion("-wrong"))).rollout
	c.awaitApp("till", wire.StateHealthy, "")
	c.work.commit("End the downtime", c.edited("fleet.yaml", "verdict: ignore, ", "")) // goes with the next push
}

// undo takes the default target, which must skip a release that has crashed. A good release then ends the undo.
func (c *campaign) undo() {
	c.logf("%s", c.hub.atoll("fleet", "rollout", "undo", "--reason", "sales fail", c.refusing))
	c.undone = true
	c.awaitSelling()
	c.goodRelease()
}

func (c *campaign) recoverable(n *lab.Node) bool {
	return c.with(poweredOff) == 2 && c.faults[n] == "" && !c.uplinkCut && !c.refusesSales()
}

// recoverOn gives up the two servers that are off. Only sales after the time that the command announces may be lost.
func (c *campaign) recoverOn(survivor *lab.Node) {
	said := c.siteRecover(c.rescuer("recover"), "--yes", "--use", "backup")
	c.awaitSelling()
	announced := `in touch with a quorum until at least`
	if strings.Contains(said, "fell behind earlier") {
		announced = `fell behind earlier: writes after`
	}
	c.logf("%d sales are lost, as announced", c.wantSalesUntil(c.announcedTime(said, announced)))
	c.awaitHubVerdict(wire.AtRisk, "ServersMissing", "1 of 3 servers works")
	c.regrow(survivor)
	clear(c.faults)
	clear(c.hurt)
}

// awaitReportedBackups is needed after a claim's first backup: until the hub hears of one, a restore needs --empty-claim.
func (c *campaign) awaitReportedBackups() {
	eventually(c.t, time.Minute, "the hub knows a backup of each claim", func() error {
		site, err := c.atHub()
		if err != nil || site.Status.Storage == nil {
			return errors.Join(errors.New("the hub knows no volume"), err)
		}
		for _, v := range site.Status.Storage.Volumes {
			if v.LastBackup == nil {
				return fmt.Errorf("%s has none", v.Claim)
			}
		}
		return nil
	})
}

// restore burns the shop. Only sales after the backup that the command names may be lost.
func (c *campaign) restore() {
	c.awaitAssigned()
	c.backUpNow(c.nodes[0])
	c.awaitReportedBackups()
	c.kill(c.nodes...)
	for _, n := range c.nodes {
		noError(c.t, n.Blank(c.t.Context()))
	}
	_, printed, _ := c.hub.try("fleet", "site", "restore", shopName, "--key", c.key, "--timeout", "1s") // ends with the timeout
	c.prepareHostUpdates(c.nodes...)
	c.installAsPrinted(printed, c.nodes...)
	said := c.recover("restore", shopName)
	c.awaitSelling()
	c.logf("%d sales are lost, as announced", c.wantSalesUntil(c.announcedTime(said, `volume shop/data-db-0 *`)))
	c.awaitWhole()
}

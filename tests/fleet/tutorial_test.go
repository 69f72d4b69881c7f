package fleet_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	tutorialPage = "../../docs/tutorial/shop.md"
	drillsPage   = "../../docs/tutorial/drills.md"
)

// tutorial is the reader, and what stands around the reader: the shop's machines, a till on the LAN and a chat.
type tutorial struct {
	*manualReader
	shop    *shop // without a hub process or a working copy: those are the reader's
	spare   *lab.Node
	command string // installs a server of the shop
}

// TestShopTutorial runs the commands of the quick start, the tutorial and its drills as the pages have them, and does
// what their bold text asks. Each drill is a subtest that can run without the others.
func TestShopTutorial(t *testing.T) {
	tier.Soak(t, 15*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 5})
	site := l.Site(1)
	s := &shop{chain: &chain{t: t}, lab: l, site: site, nodes: site.Nodes()[:3], hook: webhookInLab(t, l)}
	s.vip = s.nodes[0].Address().Prev().Prev()
	u := &tutorial{manualReader: newManualReader(t, site.Node(5)), shop: s, spare: site.Node(4)}
	t.Cleanup(func() { u.describeFailure(t) })

	steps := u.steps()
	for _, section := range sectionsWithCommands(t, tutorialPage) {
		u.follow(section, steps[section.title])
	}
	for _, section := range sectionsWithCommands(t, drillsPage) {
		repaired := true
		t.Run(section.title, func(t *testing.T) {
			u.t, s.t, repaired = t, t, false
			began := time.Now()
			u.follow(section, steps[section.title])
			u.wantTrading()
			for _, o := range s.sales.outages(began) {
				t.Log("no sales for", o)
			}
			repaired = true
		})
		if !repaired {
			return
		}
	}
}

// The soak runs rarely, so a section that it would not know has to fail here.
func TestTutorialSectionsHaveSteps(t *testing.T) {
	tier.Smoke(t, time.Second)
	steps := new(tutorial).steps()
	for _, section := range append(sectionsWithCommands(t, tutorialPage), sectionsWithCommands(t, drillsPage)...) {
		if steps[section.title] == nil {
			t.Errorf("TestShopTutorial has no steps for %q", section.title)
		}
		delete(steps, section.title)
	}
	for title := range steps {
		t.Errorf("no page has commands under %q", title)
	}
}

// steps returns what to do under each heading of the two pages.
func (u *tutorial) steps() map[string]func() {
	return map[string]func(){
		"1. Describe your shop":                   u.describeShop,
		"2. Push the images to the hub":           func() { u.buildImages(); u.run() },
		"3. Install the servers":                  u.installServers,
		"4. Add the database":                     func() { u.run() },
		"5. Add the till API and its Ingress":     u.openTill,
		"6. Add a trade check, and make a backup": func() { u.run("shop/data-db-0") },
		"7. Send alerts":                          func() { u.run(); u.awaitChat(time.Time{}, "test") },
		"8. Change the shop only at night":        u.releaseAtNight,
		"Verify":                                  func() { u.run("its trade check passes", "sold by till-2"); u.wantTrading() },

		"A bad release":           u.badRelease,
		"Bad data":                u.badData,
		"One server dies":         u.oneServerDies,
		"Two servers die":         u.twoServersDie,
		"The hub is lost":         u.hubIsLost,
		"All servers are lost":    u.allServersAreLost,
		"Another shop takes over": u.anotherShopTakesOver,
	}
}

func (u *tutorial) describeShop() {
	// The window must be closed, so the shop is where it is noon now. The zones in Etc count westwards.
	zone := fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12)
	u.edit("VIP=%s SERVER=%s ZONE=%s WEBHOOK=%s CHECKOUT=%s POSTGRES=oci-archive:%[5]s/out/postgres.tar",
		u.shop.vip, u.shop.nodes[0].Hostname(), zone, u.shop.hook.url, quickStartCheckout)
}

func (u *tutorial) installServers() {
	u.run()
	u.run()
	u.command = u.awaitInstallCommand()
	u.install(u.command, u.shop.nodes...)
	u.run("voter")
}

func (u *tutorial) openTill() {
	u.run()
	u.run("sold by till-1")
	router, err := u.shop.site.RouterPID()
	noError(u.t, err)
	sales := &salesLog{netns: fmt.Sprintf("/proc/%d/ns/net", router), address: u.shop.vip.String(), reserved: 1000, forgiven: map[int64]bool{}}
	sales.patience.Store(int64(5 * time.Second))
	u.shop.sales = sales
	var selling sync.WaitGroup
	ctx := u.t.Context()
	selling.Go(func() { sales.run(ctx) })
	u.t.Cleanup(selling.Wait)
}

func (u *tutorial) releaseAtNight() {
	u.run("waits for 02:00")
	u.wantSoldBy("till-1")
	u.run()
}

func (u *tutorial) badRelease() {
	u.run("status 500")
	u.wantSoldBy("till-2")
	u.run()
}

func (u *tutorial) badData() {
	began := time.Now()
	u.run("sold by")
	if out := u.run(`(?m)^1$`, `(?m)^2$`); strings.Contains(out, "\n666\n") {
		u.t.Error("the restored database has the sale from after the backup")
	}
	u.shop.wantSalesUntil(began)
}

func (u *tutorial) oneServerDies() {
	began, dead := time.Now(), u.shop.databaseNode(u.shop.nodes[0])
	u.run("^" + dead.Hostname())
	u.shop.kill(dead)
	u.run("sold by", "Verdict: at risk")
	u.wantVerdict(u.shop.others(dead)[0], wire.AtRisk)
	u.awaitChat(began, "node "+dead.Hostname()+" is down")
	u.install(u.command, dead)
	u.run()
}

func (u *tutorial) twoServersDie() {
	survivor := u.shop.others(u.shop.databaseNode(u.shop.nodes[0]))[0]
	u.shop.kill(u.shop.others(survivor)...)
	u.run("no quorum", "in touch with a quorum until")
	u.wantVerdict(survivor, wire.CannotTrade)
	eventually(u.t, time.Minute, "the status page at the virtual IP without quorum", func() error {
		page, err := u.shop.sales.request(u.t.Context(), http.MethodGet, fmt.Sprintf("http://%s:6443/", u.shop.vip), nil)
		if err == nil && !strings.Contains(page, "Can we trade?") {
			err = fmt.Errorf("the answer is %q", page)
		}
		return err
	})
	u.run("sold by")
	u.wantVerdict(survivor, wire.AtRisk)
	u.install(u.command, u.shop.others(survivor)...)
	u.run()
}

func (u *tutorial) hubIsLost() {
	began := time.Now()
	u.run()
	u.run("sold by")
	if conn, err := dialIn(u.shop.sales.netns, u.machine.Address().String()+":443"); err == nil {
		noError(u.t, conn.Close())
		u.t.Fatal("the hub still answers")
	}
	u.run("db-0")
	u.shell("atoll fleet receiver test on-call; git pull hub main")
	if outages := u.shop.sales.outages(began); len(outages) > 0 {
		u.t.Errorf("sales stopped without the hub: %v", outages)
	}
}

func (u *tutorial) allServersAreLost() {
	began := time.Now()
	u.run()
	u.shop.kill(u.shop.nodes...)
	restored := u.start(u.nextBlock())
	u.command = u.awaitInstallCommand()
	u.install(u.command, u.shop.nodes...)
	expectMatch(u.t, restored(), "volume shop/data-db-0")
	u.run(`(?m)^1$`, `(?m)^2$`)
	u.shop.wantSalesUntil(began)
}

func (u *tutorial) anotherShopTakesOver() {
	u.edit("SHOP2=%s", u.spare.Address())
	u.run()
	u.install(u.awaitInstallCommand(), u.spare)
	u.run("sold by")
	u.shop.wantRefusals() // two copies of the database must not both take sales
	u.run(`(?m)^6$`)
}

// wantTrading checks the state in which the tutorial and each drill end.
func (u *tutorial) wantTrading() {
	u.t.Helper()
	u.wantVerdict(u.shop.nodes[0], wire.CanTrade)
	u.wantSoldBy("till-2")
	u.shop.wantAllSales()
}

func (u *tutorial) wantSoldBy(version string) {
	u.t.Helper()
	u.shop.awaitSelling()
	if last, _ := u.shop.sales.streak(); last.version != version {
		u.t.Errorf("the till on the LAN got %q (%v), want a sale by %s", last.version, last.err, version)
	}
}

// wantVerdict checks that the hub, a server and the till on the LAN agree.
func (u *tutorial) wantVerdict(server *lab.Node, state wire.TradeState) {
	u.t.Helper()
	eventually(u.t, 2*time.Minute, "the hub, a server and the till agreeing on "+state.Words(), func() error {
		hub, err := onNode(u.t, u.machine, "env", "HOME=/home", "atoll", "fleet", "site", "show", "shop1")
		if err != nil {
			return err
		}
		status, err := onNode(u.t, server, "atoll", "status")
		if err != nil {
			return err
		}
		last, _ := u.shop.sales.streak()
		if sells := last.err == nil; sells == (state == wire.CannotTrade) ||
			!strings.Contains(hub, "Verdict: "+state.Words()) || !strings.Contains(status, "site: "+state.Words()) {
			return fmt.Errorf("the till sells: %t\n%s\n%s", sells, hub, status)
		}
		return nil
	})
}

func (u *tutorial) awaitChat(since time.Time, text string) {
	u.t.Helper()
	eventually(u.t, 2*time.Minute, "a chat message with "+text, func() error {
		messages := u.shop.hook.got("") // the format Text names no type
		if !slices.ContainsFunc(messages, func(n notice) bool { return n.at.After(since) && strings.Contains(strings.ToLower(n.Text), text) }) {
			return fmt.Errorf("none of the %d messages has that", len(messages))
		}
		return nil
	})
}

// describeFailure logs the chat, and the services' logs, which the lab does not collect.
func (u *tutorial) describeFailure(t *testing.T) {
	if !t.Failed() {
		return
	}
	for _, n := range u.shop.hook.got("") {
		t.Log("chat:", n.Text)
	}
	for _, n := range u.shop.site.Nodes() {
		for _, log := range []string{"/var/log/atoll-hub.log", "/var/log/atoll.log"} {
			if text, err := n.ReadFile(log); err == nil {
				t.Logf("%s:%s:\n%s", n.Hostname(), log, tail(string(text), 40))
			}
		}
	}
}

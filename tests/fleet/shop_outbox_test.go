package fleet_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/database"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	headOfficeName = "head-office"
	// The workloads of the example, whose psql reaches the shop's database and that of head office.
	outboxPod, inboxPod = "deployment/outbox", "inbox-0"
)

// outboxShop is a shop and a head office of one server, with the two apps of manifests/examples/sales.
type outboxShop struct {
	*shop
	office *lab.Node
	via    *lab.Node // a running node of the shop
	opened time.Time // from when the trigger is known to exist
	// gone are the sales that a restore has taken before they were sent.
	gone map[int64]bool
}

// TestShopSalesOutbox counts each sale at head office while uplinks, the hub and both databases' nodes fail.
func TestShopSalesOutbox(t *testing.T) {
	tier.Soak(t, 9*time.Minute)
	s := openOutboxShop(t, shopOptions{})
	s.interrupt(s.goOffline, func() { noError(t, s.site.HealWAN()) })
	s.interrupt(func() { noError(t, s.lab.Site(2).CutWAN()) }, func() { noError(t, s.lab.Site(2).HealWAN()) })
	s.interrupt(func() { s.kill(s.office) }, func() { s.start(s.office) })
	s.interrupt(func() { s.hub.stop(syscall.SIGKILL) }, s.hub.start)
	s.loseNodeBeforeReceipt()
	s.wantAllSales()
}

// TestShopSalesRestore shows the guide's table of what a restore loses.
func TestShopSalesRestore(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := openOutboxShop(t, shopOptions{oneNode: true, plainDisks: true})
	const login = `atoll kubectl -n shop exec ` + outboxPod + ` -- sh -c 'PGPASSWORD=%s psql "$INBOX" -c "TABLE inbox"'`
	s.scriptSays(s.via, fmt.Sprintf(login, "$INBOX_PASSWORD"), "permission denied for table inbox")
	s.scriptSays(s.via, fmt.Sprintf(login, "mistyped"), "password authentication failed")
	s.lockShopsOut()
	s.restoreHeadOffice()
	s.restoreShop()
	s.expireSentSales()
	s.sql(outboxPod, "DROP TRIGGER outbox ON sales")
	s.awaitTrue(outboxPod, "SELECT count(*) = 1 FROM pg_trigger WHERE tgname = 'outbox'")
	s.awaitHubVerdict(wire.CanTrade, "", "passes")
}

func openOutboxShop(t *testing.T, o shopOptions) *outboxShop {
	s := &outboxShop{gone: map[int64]bool{}}
	o.secondSite, o.deploy = true, func(opening *shop, archive string) {
		s.shop, s.via, s.office = opening, opening.nodes[0], opening.lab.Site(2).Node(1)
		s.pushShop(archive, o)
		s.install(s.hub.atoll("fleet", "site", "add", headOfficeName, "--servers", "1", "--label", "role=head-office"), s.office)
		s.pushExample()
	}
	openShop(t, o)
	s.sales.setPatience(10 * time.Second)
	s.awaitApp("outbox", wire.StateHealthy, "") // although head office does not run yet
	s.opened = time.Now()
	s.start(s.office)
	s.awaitTrading(headOfficeName)
	s.awaitDelivery()
	return s
}

// pushRoot pushes an image to the hub, and returns the image's reference.
func (s *shop) pushRoot(repository string, root images.Root) string {
	var archive bytes.Buffer
	ref := s.hub.address + "/" + repository
	noError(s.t, root.Pack(&archive, images.Image{Ref: ref}))
	s.work.pushArchive(repository, write(s.t, archive.String()))
	return ref
}

// pushExample changes nothing in the example but the image.
func (s *outboxShop) pushExample() {
	root, err := database.WithClients(s.t.Context())
	noError(s.t, err)
	image := s.pushRoot("shop/postgres:15", root)
	noError(s.t, os.CopyFS(filepath.Join(s.work.dir, "apps"), os.DirFS("../../manifests/examples/sales")))
	for _, app := range []string{"outbox", "inbox"} {
		s.writeSecret("apps/"+app+"/secret.yaml", "shop", app, map[string]string{"password": "it's for $hops"})
		s.work.commit("The "+app, s.edited("apps/"+app+"/"+app+".yaml", "postgres:15", image))
	}
	s.work.commit("The CronJob's image", s.edited("apps/outbox/outbox.yaml", "image: postgres:15", "image: "+image))
	s.work.commit("The shop's role", s.edited("sites/shop.yaml", "timeZone:",
		"labels: {role: shop}\nvariables: {sendEverySeconds: 2}\ntimeZone:"))
	const atShops = "targets: [{sites: role=shop}]\n"
	s.work.commit("A head office", map[string]string{
		"sites/office.yaml":         "site: " + headOfficeName + "\nlabels: {role: head-office}\nvariables: {inboxSize: 256Mi}\n",
		"apps/db/app.yaml":          atShops,
		"apps/till/app.yaml":        atShops + "dependsOn: [db]\n",
		"apps/settings/app.yaml":    atShops,
		"apps/office/app.yaml":      "targets: [{sites: role=head-office}]\n",
		"apps/office/settings.yaml": s.settingsFile(shopOptions{noChecks: true}),
	})
	s.release = s.work.push()
}

// awaitRows repeats a statement until check accepts the rows.
func (s *outboxShop) awaitRows(pod, statement string, check func(rows []string) error) {
	s.t.Helper()
	node := map[string]*lab.Node{outboxPod: s.via, inboxPod: s.office}[pod]
	eventually(s.t, 3*time.Minute, statement, func() error {
		ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
		defer cancel()
		out, err := node.Exec(ctx, "atoll", "kubectl", "-n", "shop", "exec", pod, "--", "psql", "-qAtc", statement)
		if err != nil {
			return err
		}
		return check(strings.Fields(out))
	})
}

func (s *outboxShop) sql(pod, statement string) (result []string) {
	s.t.Helper()
	s.awaitRows(pod, statement, func(rows []string) error { result = rows; return nil })
	return result
}

func (s *outboxShop) awaitTrue(pod, query string) {
	s.t.Helper()
	s.awaitRows(pod, query, func(rows []string) error {
		if !slices.Equal(rows, []string{"t"}) {
			return fmt.Errorf("the result is %q", rows)
		}
		return nil
	})
}

func (s *outboxShop) awaitReachable(status string) {
	s.t.Helper()
	s.awaitScript(s.via, `atoll kubectl -n shop wait serviceimport/inbox --for condition=atoll.dev/Reachable=`+status)
}

// awaitDelivery waits until head office has every sale that the till has had acknowledged, and the status says so. A sale
// that is there twice ends the test.
func (s *outboxShop) awaitDelivery() {
	s.t.Helper()
	s.awaitSelling()
	now := time.Now().Format(time.RFC3339Nano)
	sold := slices.DeleteFunc(s.sales.since(s.opened), func(x sale) bool { return x.err != nil })
	s.awaitRows(inboxPod, "SELECT sale->'n' FROM inbox WHERE shop = '"+shopName+"'", func(rows []string) error {
		arrived := map[string]bool{}
		for _, number := range rows {
			if arrived[number] || number == "0" {
				s.t.Fatalf("head office has sale %s once too often", number)
			}
			arrived[number] = true
		}
		for _, x := range sold {
			if has := arrived[strconv.FormatInt(x.number, 10)]; has == s.gone[x.number] {
				return fmt.Errorf("head office has sale %d: %t", x.number, has)
			}
		}
		return nil
	})
	s.awaitTrue(outboxPod, "SELECT count(*) = 0 FROM outbox WHERE sent_at IS NULL AND sold_at < '"+now+"'")
	s.awaitTrue(inboxPod, "SELECT last_seen > '"+now+"' FROM shops")
	s.awaitReachable("True")
	s.logf("head office has %d of %d acknowledged sales, each once", len(sold)-len(s.gone), len(sold))
}

// interrupt breaks the path to head office. The till must not notice, and the import must.
func (s *outboxShop) interrupt(cut, heal func()) {
	s.t.Helper()
	began := time.Now()
	cut()
	s.awaitReachable("False")
	s.awaitTrue(outboxPod, "SELECT count(*) >= 25 FROM outbox WHERE sent_at IS NULL")
	s.awaitStatusText(s.via, "trade check passes")
	heal()
	s.awaitDelivery()
	s.wantNoOutageSince(began)
	s.awaitApp("outbox", wire.StateHealthy, "")
}

// lockShopsOut stops the delivery while the import stays reachable, so only the CronJob can tell the hub.
func (s *outboxShop) lockShopsOut() {
	check := func(job string) {
		s.on(s.via, "kubectl", "-n", "shop", "create", "job", job, "--from", "cronjob/unsent-sales")
	}
	s.sql(inboxPod, "ALTER ROLE shop NOLOGIN")
	s.awaitTrue(outboxPod, "SELECT count(*) >= 25 FROM outbox WHERE sent_at IS NULL")
	s.sql(outboxPod, "UPDATE outbox SET sold_at = sold_at - interval '61 minutes' WHERE sent_at IS NULL")
	check("late")
	s.awaitShown(shopName, "CronJob/shop/unsent-sales: its last run failed")
	s.scriptSays(s.via, "atoll kubectl -n shop logs job/late", "sales have waited for more than 01:00:00")
	s.sql(inboxPod, "ALTER ROLE shop LOGIN")
	s.awaitDelivery()
	check("delivered")
	eventually(s.t, 2*time.Minute, "the end of the warning", func() error {
		shown := s.hub.atoll("fleet", "site", "show", shopName)
		if strings.Contains(shown, "its last run failed") {
			return errors.New(shown)
		}
		return nil
	})
}

// goOffline cuts the shop's uplink until the hub has noticed, and the backlog exceeds two batches.
func (s *outboxShop) goOffline() {
	noError(s.t, s.site.CutWAN())
	s.awaitHubVerdict(wire.TradeUnknown, "", "")
	s.awaitTrue(outboxPod, "SELECT count(*) > 400 FROM outbox WHERE sent_at IS NULL")
}

// loseNodeBeforeReceipt cuts the power at the worst moment: head office has committed sales that the shop has not marked
// as sent. A constraint holds that moment.
func (s *outboxShop) loseNodeBeforeReceipt() {
	s.awaitFailoverReady()
	s.sql(outboxPod, "ALTER TABLE outbox ADD CONSTRAINT unsettled CHECK (sent_at IS NULL) NOT VALID")
	s.awaitTrue(inboxPod, "SELECT count(*) > 0 FROM inbox WHERE sold_at > '"+time.Now().Format(time.RFC3339Nano)+"'")
	lost, began := s.databaseNode(s.via), time.Now()
	s.via = s.others(lost)[0]
	s.kill(lost)
	s.awaitSelling()
	s.logf("without %s, no sales for %v", lost.Hostname(), s.sales.outages(began))
	s.sql(outboxPod, "ALTER TABLE outbox DROP CONSTRAINT IF EXISTS unsettled")
	s.awaitDelivery()
	s.awaitHubVerdict(wire.AtRisk, "ServersMissing", "")
}

// stopDatabase keeps a database stopped, so that the test decides what is sold before restoreDatabase.
func (s *outboxShop) stopDatabase(n *lab.Node, name string) {
	s.on(n, "kubectl", "-n", "shop", "annotate", "statefulset", name, "fleet.atoll.dev/drift=ignore")
	s.on(n, "kubectl", "-n", "shop", "scale", "statefulset", name, "--replicas", "0")
	s.on(n, "kubectl", "-n", "shop", "wait", "pod/"+name+"-0", "--for", "delete", "--timeout", "2m")
}

func (s *outboxShop) restoreDatabase(n *lab.Node, name, backup string) {
	s.logf("%s", s.on(n, "backup", "restore", "--backup", backup, "--replace", "--yes", "shop/data-"+name+"-0"))
	s.startDatabase(n, name)
}

func (s *outboxShop) startDatabase(n *lab.Node, name string) {
	s.on(n, "kubectl", "-n", "shop", "scale", "statefulset", name, "--replicas", "1")
	s.on(n, "kubectl", "-n", "shop", "annotate", "statefulset", name, "fleet.atoll.dev/drift-")
}

func (s *outboxShop) restoreHeadOffice() {
	backup := s.backUpNow(s.office)
	s.awaitDelivery()
	s.interrupt(func() { s.stopDatabase(s.office, "inbox") }, func() { s.restoreDatabase(s.office, "inbox", backup) })
	s.wantText(s.inShopNamespace("logs", outboxPod), "head office has lost sales that it had confirmed")
}

// restoreShop goes back to a backup with unsent sales. Head office has since received those, and some later ones.
func (s *outboxShop) restoreShop() {
	var backup string
	var backedUp time.Time
	s.interrupt(func() { s.stopDatabase(s.office, "inbox") }, func() {
		backedUp = time.Now()
		backup = s.backUpNow(s.via)
		s.startDatabase(s.office, "inbox")
	})
	noError(s.t, s.site.CutWAN())
	s.awaitSelling()
	s.stopDatabase(s.via, "db")
	noError(s.t, s.site.HealWAN())
	s.awaitHubVerdict(wire.CannotTrade, "AppStopped", "")
	s.restoreDatabase(s.via, "db", backup)
	s.awaitSelling()

	restored := time.Now().Format(time.RFC3339Nano)
	s.awaitTrue(inboxPod, "SELECT max(sold_at) > '"+restored+"' FROM inbox")
	arrived, lost := s.sql(inboxPod, "SELECT sale->'n' FROM inbox"), s.lostSales()
	lost = slices.DeleteFunc(lost, func(x sale) bool { return x.number > pooledNumbers }) // their table has no outbox
	for _, x := range lost {
		if !slices.Contains(arrived, strconv.FormatInt(x.number, 10)) {
			s.gone[x.number] = true
		}
	}
	if len(s.gone) == 0 || s.gone[lost[0].number] {
		s.t.Errorf("of %d sales after the backup, %d are gone; want only the last, unsent ones", len(lost), len(s.gone))
	}
	s.logf("the shop has lost %d sales, of which head office lacks %d", s.wantSalesUntil(backedUp), len(s.gone))
	s.awaitDelivery()
}

// expireSentSales ages two rows to either side of keepSentDays.
func (s *outboxShop) expireSentSales() {
	s.sql(outboxPod, "INSERT INTO outbox (sale, sent_at) VALUES ('13', now() - interval '13d'), ('15', now() - interval '15d')")
	s.awaitRows(outboxPod, "SELECT sale FROM outbox WHERE sale IN ('13', '15')", func(rows []string) error {
		if !slices.Equal(rows, []string{"13"}) {
			return errors.New("the outbox has rows of these ages in days: " + strings.Join(rows, ", "))
		}
		return nil
	})
}

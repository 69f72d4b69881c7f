package fleet_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const shopDatabase = `apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
  labels: {atoll.dev/needed-to-trade: "true"}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch}
      containers:
        - name: db
          image: %s/shop/db:1
          command: [/bin/start-postgres]
          env: [{name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}]
          readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 3, timeoutSeconds: 3}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 512Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 5432}]}
`

const shopTill = `apiVersion: apps/v1
kind: Deployment
metadata:
  name: till
  labels: {atoll.dev/needed-to-trade: "true"}
spec:
  replicas: 2
  selector: {matchLabels: {app: till}}
  template:
    metadata: {labels: {app: till}}
    spec:
      containers:
        - name: till
          image: %s/shop/till:1
          env:
            - {name: TILL_VERSION, value: %q}
            - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
          readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 3, timeoutSeconds: 3}
---
apiVersion: v1
kind: Service
metadata: {name: till}
spec: {selector: {app: till}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: till}
spec:
  ingressClassName: atoll
  rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: till, port: {number: 80}}}}]}}]
`

// shop is one whole shop: three servers with a virtual IP, PostgreSQL on a replicated volume, a till API behind an
// Ingress, images and backups at the hub, a webhook for alerts, and two tills on the LAN that never stop selling. One
// connects anew for each sale, and the other keeps its connections.
type shop struct {
	*chain
	lab       *lab.Lab
	site      *lab.Site
	nodes     []*lab.Node
	vip       netip.Addr
	work      *worktree
	hook      *webhook
	admin     *http.Client
	sales     *salesLog
	token     string // with which blank nodes join
	recipient string // of the backups
	localData bool   // see shopOptions
	// equip, if set, adds files to each blank replacement.
	equip func(...*lab.Node)
}

// shopOptions are the ways in which a test's shop differs from that of the story.
type shopOptions struct {
	// plainDisks gives the nodes directories instead of file systems that lose unsynced data in a power cut.
	plainDisks bool
	// oneNode makes a shop of a single server.
	oneNode bool
	// threeServers is for a teamShop, which otherwise has one.
	threeServers bool
	// secondSite leaves room in the lab for another shop.
	secondSite bool
	// spareNodes are further machines beside oneNode, which stay off until addServers.
	spareNodes int
	// vipInSettings also sets the virtual IP in the SiteSettings.
	vipInSettings bool
	// noChecks leaves out the trade check, which binaries below capability level 8 refuse.
	noChecks bool
	// binary runs the hub and the nodes, in place of the binary under test.
	binary string
	// encrypt is the disk-encryption of the nodes.
	encrypt string
	// hubFlags are added to the hub's command line.
	hubFlags []string
	// beforeStart may add files to each of the first nodes.
	beforeStart func(*lab.Node)
	// beforeHub may add flags to the hub.
	beforeHub func(*hubProcess)
	// deploy replaces pushShop. The nodes start afterwards, so that several pushes reach them as their first release.
	deploy func(s *shop, databaseArchive string)
	// tillHost is the host of the till's Ingress, if that has one.
	tillHost string
	// sickly gives the nodes emulated drives, and the image of the pods that make trouble.
	sickly bool
	// diskMB replaces the usual size of the nodes' disks.
	diskMB int
	// customers sell four times a second without waiting for each other, and give up after 3 s.
	customers bool
	// restaurant gives the nodes the image for openRestaurant, whose clients take the place of the pooled till.
	restaurant bool
	// localData says that editFiles gives the database a local volume.
	localData bool
	// editFiles may change the files of pushShop.
	editFiles func(files map[string]string)
}

// openShop returns when the till sells, and the site would survive the loss of any node.
func openShop(t *testing.T, o shopOptions) *shop {
	t.Helper()
	began, image := time.Now(), databaseImage(t)
	options := lab.Options{Binary: cmp.Or(o.binary, binary(t)), Nodes: 3, Servers: 3, RestartAfter: time.Second, Images: []string{}, DiskMB: 4000}
	options.Encrypt, options.DiskMB = o.encrypt, cmp.Or(o.diskMB, options.DiskMB)
	if o.sickly {
		options.Drives, options.Images = true, []string{troubleArchive(t)}
	}
	if o.restaurant {
		options.Images = append(options.Images, restaurantImage(t))
	}
	if o.plainDisks {
		options.DiskMB = 0
	}
	if o.oneNode {
		options.Nodes, options.Servers = 1+o.spareNodes, 1+o.spareNodes
	}
	if o.secondSite {
		options.Sites = 2
	}
	l := lab.New(t, options)
	s := &shop{chain: &chain{t: t, hub: hubInLab(t, l)}, lab: l, site: l.Site(1), nodes: l.Site(1).Nodes(), localData: o.localData}
	s.vip = s.nodes[0].Address().Prev().Prev()
	s.nodes = s.nodes[:len(s.nodes)-o.spareNodes]
	s.key, s.recipient = keyFile(t)
	s.hub.binary = o.binary
	if o.beforeHub != nil {
		o.beforeHub(s.hub)
	}
	s.hub.flags = append(s.hub.flags, o.hubFlags...)
	s.hub.start()
	s.token = s.hub.atoll("fleet", "site", "add", shopName, "--timezone", "UTC", "--servers", fmt.Sprint(len(s.nodes)))
	s.prepare(s.nodes...)
	for _, n := range s.nodes {
		if o.beforeStart != nil {
			o.beforeStart(n)
		}
	}
	if o.deploy == nil {
		s.start(s.nodes...)
	}

	s.hook, s.work = webhookBesideHub(t, l, s.hub), newWorktree(s.hub, "ann")
	s.admin = signIn(s.hub, "operator")
	if o.deploy == nil {
		s.pushShop(image, o)
	} else {
		o.deploy(s, image)
		s.start(s.nodes...)
	}
	if o.customers {
		s.sales = startCustomers(t, s.site, s.vip)
	} else {
		s.sales = startTillForHost(t, s.site, s.vip, o.tillHost)
	}
	if !o.restaurant {
		s.sales.startPooled(t)
	}
	t.Cleanup(s.describeFailure)

	s.awaitSelling()
	s.awaitTrading(shopName)
	if !o.oneNode {
		s.awaitWhole()
	}
	s.logf("the shop opened in %s", time.Since(began).Round(time.Second))
	return s
}

// startTill sells from the LAN of a site until the test ends.
func startTill(t *testing.T, site *lab.Site, address netip.Addr) *salesLog {
	return startTillForHost(t, site, address, "")
}

func startTillForHost(t *testing.T, site *lab.Site, address netip.Addr, host string) *salesLog {
	sales := newSalesLog(t, site, address, 2*time.Second)
	sales.host = host
	sales.start(t)
	return sales
}

func newSalesLog(t *testing.T, site *lab.Site, address netip.Addr, patience time.Duration) *salesLog {
	router, err := site.RouterPID()
	noError(t, err)
	sales := &salesLog{netns: fmt.Sprintf("/proc/%d/ns/net", router), address: address.String(), forgiven: map[int64]bool{}}
	sales.patience.Store(int64(patience))
	return sales
}

func tillBinary(t *testing.T) []byte {
	root, err := lab.Repository()
	noError(t, err)
	till := filepath.Join(root, "out", "images", "programs", "till")
	noError(t, lab.BuildStatic(t.Context(), root, "./tests/images/till", till))
	content, err := os.ReadFile(till)
	noError(t, err)
	return content
}

func (s *shop) pushShop(databaseArchive string, o shopOptions) {
	s.work.pushImage("shop/till:1", "till", tillBinary(s.t))
	s.work.pushArchive("shop/db:1", databaseArchive)

	secret := filepath.Join(s.work.dir, "apps", "db", "secret.yaml")
	noError(s.t, os.MkdirAll(filepath.Dir(secret), 0o755))
	noError(s.t, os.WriteFile(secret, []byte("apiVersion: v1\nkind: Secret\nmetadata: {name: db, namespace: shop}\nstringData: {password: "+terminalPIN+"}\n"), 0o600))
	s.hub.atoll("fleet", "secret", "encrypt", secret)
	files := map[string]string{
		"fleet.yaml":                  "fleet: 1\nnamespace: shop\nstrategy: {progressDeadline: 3m}\n",
		"sites/shop.yaml":             "site: " + shopName + "\ntimeZone: UTC\nnetwork: {mayBeAwayFor: 30s}\n",
		"apps/db/app.yaml":            "{}\n",
		"apps/db/db.yaml":             fmt.Sprintf(shopDatabase, s.hub.address),
		"apps/till/app.yaml":          "dependsOn: [db]\n",
		"apps/till/till.yaml":         fmt.Sprintf(shopTill, s.hub.address, "1"),
		"apps/settings/app.yaml":      "{}\n",
		"apps/settings/settings.yaml": s.settingsFile(o),
	}
	if o.editFiles != nil {
		o.editFiles(files)
	}
	s.work.commit("The shop", files)
	s.release = s.work.push()
}

// settingsFile returns the SiteSettings. Further fields of the spec can be appended, indented by two spaces.
func (s *shop) settingsFile(o shopOptions) string {
	file := "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec:\n" +
		"  backups: {recipients: [" + s.recipient + "], schedule: '@every 2m'}\n"
	if !o.noChecks {
		file += "  trade: {checks: [{name: sale, method: POST, path: /sale/0, contains: sold}]}\n"
	}
	if o.vipInSettings {
		file += "  virtualIP: " + s.vip.String() + "\n"
	}
	return file
}

// pushTill releases a version of the till API; see tests/images/till.
func (s *shop) pushTill(version string) (release string) {
	s.t.Helper()
	s.work.commit("Till "+version, map[string]string{"apps/till/till.yaml": fmt.Sprintf(shopTill, s.hub.address, version)})
	return s.work.push()
}

// prepare puts on blank nodes what the shop's installer would: the token, the hub and the shop's own settings.
func (s *shop) prepare(nodes ...*lab.Node) {
	s.t.Helper()
	s.install(s.token, nodes...)
	for _, n := range nodes {
		noError(s.t, n.WriteFile("/etc/atoll/config.yaml", fmt.Appendf(nil, "vip: %s\nhub-allow: [shell, reboot]\n", s.vip), 0o600))
	}
}

// start switches nodes on, and does not wait for them.
func (s *shop) start(nodes ...*lab.Node) {
	s.t.Helper()
	for _, n := range nodes {
		noError(s.t, n.Start(s.t.Context()))
	}
}

// kill cuts the power of nodes at the same instant.
func (s *shop) kill(nodes ...*lab.Node) {
	s.t.Helper()
	noError(s.t, s.lab.Kill(s.t.Context(), nodes...))
}

// replace puts blank machines in the place of nodes, and switches them on.
func (s *shop) replace(nodes ...*lab.Node) {
	s.t.Helper()
	for _, n := range nodes {
		noError(s.t, n.Blank(s.t.Context()))
	}
	s.prepare(nodes...)
	if s.equip != nil {
		s.equip(nodes...)
	}
	s.start(nodes...)
}

// others returns the nodes but some.
func (s *shop) others(but ...*lab.Node) []*lab.Node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *lab.Node) bool { return slices.Contains(but, n) })
}

// get reads a path of the site's API through a node.
func (s *shop) get(from *lab.Node, path string, into any) error {
	client, err := s.site.API(from)
	if err != nil {
		return err
	}
	defer client.Close()
	return client.Get(s.t.Context(), path, into)
}

// databaseNode asks a running node where PostgreSQL runs.
func (s *shop) databaseNode(ask *lab.Node) (found *lab.Node) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "the database's node", func() error {
		var pod struct{ Spec struct{ NodeName string } }
		err := s.get(ask, "/api/v1/namespaces/shop/pods/db-0", &pod)
		if i := slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n.Hostname() == pod.Spec.NodeName }); i >= 0 {
			found = s.nodes[i]
			return nil
		}
		return errors.Join(err, errors.New("db-0 has no node"))
	})
	return found
}

// atHub returns the Site as the hub has it.
func (s *shop) atHub() (site api.Site, err error) {
	err = s.hubJSON("/apis/"+api.InventoryVersion.String()+"/sites/"+shopName, &site)
	return site, err
}

// awaitSelling waits until every sale of two seconds, all after the call, has been acknowledged to both tills.
func (s *shop) awaitSelling() {
	s.t.Helper()
	called := time.Now()
	eventually(s.t, 6*time.Minute, "sales", func() error {
		for _, till := range s.sales.tills() {
			if err := till.selling(called); err != nil {
				return err
			}
		}
		return nil
	})
}

var threeCurrentCopies = regexp.MustCompile(`(shop|pos)/data-db-0 +healthy .*(n\d current.*){3}`)

// awaitWhole waits until the site would survive the loss of any node.
func (s *shop) awaitWhole() {
	s.t.Helper()
	eventually(s.t, 6*time.Minute, "three nodes that can fail over, with a copy each", func() error {
		client, err := s.site.API(s.nodes[0])
		if err != nil {
			return err
		}
		defer client.Close()
		for _, n := range s.nodes {
			if err := errors.Join(n.Ready(s.t.Context()), client.CanFailOver(s.t.Context(), n)); err != nil {
				return err
			}
		}
		if list, err := s.nodes[0].Exec(s.t.Context(), "atoll", "volume", "list"); err != nil || (!s.localData && !threeCurrentCopies.MatchString(list)) {
			return errors.Join(errors.New(list), err)
		}
		return nil
	})
}

// lostSales returns the acknowledged sales that the database lacks and nobody has forgiven.
func (s *shop) lostSales() (lost []sale) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "the list of sales", func() (err error) {
		lost, err = s.sales.lost(s.t.Context())
		return err
	})
	return lost
}

// wantSalesUntil fails if a sale is lost that was acknowledged before a time. It forgives the later ones, and returns
// their number.
func (s *shop) wantSalesUntil(until time.Time) int {
	s.t.Helper()
	lost := s.lostSales()
	if len(lost) > 0 && lost[0].ended.Before(until) {
		s.t.Fatalf("%d acknowledged sales are lost, from %s to %s; none before %s may be", len(lost),
			lost[0].ended.UTC().Format(time.TimeOnly), lost[len(lost)-1].ended.UTC().Format(time.TimeOnly), until.UTC().Format(time.TimeOnly))
	}
	s.sales.forgive(lost)
	return len(lost)
}

// wantAllSales fails if an acknowledged sale is lost.
func (s *shop) wantAllSales() {
	s.t.Helper()
	s.wantSalesUntil(time.Now().Add(time.Hour))
}

// logf logs with the time, by which a line can be found in the nodes' logs.
func (s *shop) logf(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("%s %s", time.Now().UTC().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// describeFailure logs what the till, the hub and the nodes say at the end of a failed test.
func (s *shop) describeFailure() {
	if !s.t.Failed() {
		return
	}
	s.t.Log(tier.Diagnostics)
	for _, till := range s.sales.tills() {
		for _, o := range till.outages(time.Time{}) {
			s.t.Logf("no sales at %s/sale for %s", till.prefix, o)
		}
	}
	shown, err := s.hub.ask("fleet", "site", "show", shopName)
	s.t.Log(shown, err)
	s.t.Log(s.hub.ask("fleet", "rollout", "list"))
	for _, n := range s.nodes {
		ctx, cancel := lab.Within(20*time.Second, "the status")
		out, err := n.Exec(ctx, "sh", "-c", "atoll status; atoll volume list; atoll kubectl get pods -A -o wide --request-timeout 3s")
		cancel()
		s.t.Log(n.Name()+":", strings.TrimSpace(out), err)
		log, err := n.Logs()
		ofOthers := func(line string) bool { return !strings.Contains(line, "component=fleet-agent") }
		lines := slices.DeleteFunc(strings.Split(log, "\n"), ofOthers)
		s.t.Log("the fleet agent of "+n.Name()+":\n"+tail(strings.Join(lines, "\n"), 80), err)
	}
}

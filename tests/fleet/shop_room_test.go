package fleet_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const unlabelledSignage = `apiVersion: apps/v1
kind: Deployment
metadata: {name: signage}
spec:
  replicas: 2
  selector: {matchLabels: {app: signage}}
  template:
    metadata: {labels: {app: signage}}
    spec:
      terminationGracePeriodSeconds: 3600
      containers:
        - name: signage
          image: %s/shop/till:1
`

const awayFromDatabase = `      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}}}
`

// Two servers hold two pods each, and the third is tainted.
func TestShopTillGetsTheRoom(t *testing.T) {
	tier.Soak(t, 7*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	tainted := s.others(s.databaseNode(s.nodes[0]))[0]
	s.on(tainted, "kubectl", "taint", "node", tainted.Hostname(), "small=yes:NoSchedule")
	site, err := s.atHub()
	noError(t, err)
	sized := func(manifest string, percent int64) string {
		const image = "          image:"
		requests := fmt.Sprintf("          resources: {requests: {memory: %dMi}}\n", site.Status.Nodes[0].Memory*percent/100>>20)
		return strings.Replace(manifest, image, requests+image, 1)
	}
	till := strings.NewReplacer("replicas: 2", "replicas: 1", "      containers:", awayFromDatabase+"      containers:").
		Replace(fmt.Sprintf(shopTill, s.hub.address, "1"))
	s.work.commit("Fill two nodes", map[string]string{
		"apps/db/db.yaml":           sized(fmt.Sprintf(shopDatabase, s.hub.address), 36),
		"apps/till/till.yaml":       sized(till, 36),
		"apps/signage/app.yaml":     "dependsOn: [till]\n",
		"apps/signage/signage.yaml": sized(fmt.Sprintf(unlabelledSignage, s.hub.address), 36),
	})
	s.release = s.work.push()
	s.awaitTrading(shopName)
	const allRunning = `^db Running.*\n(signage Running.*\n){2}till Running.*$`
	before := s.awaitPodList(tainted, allRunning)

	s.logf("a release that is too large leaves the pods alone")
	onlyOwnTaint := func(n api.SiteNode) bool { return (n.Taints != "") == (n.Name == tainted.Hostname()) }
	s.awaitNodesAtHub("the taint", onlyOwnTaint)
	s.work.commit("A till that fits only in place of signage", map[string]string{"apps/till/till.yaml": sized(till, 50)})
	s.work.push()
	s.awaitPodList(tainted, "till Pending.*displaces nothing while all nodes work")
	s.awaitSelling()
	s.work.commit("The till as before", map[string]string{"apps/till/till.yaml": sized(till, 36)})
	plan := s.work.git("push", "hub", "main")
	s.logf("%s", plan)
	expectMatch(t, plan, "app signage would not fit after the loss of a node.* on 1 node .*tainted small=yes:NoSchedule")
	s.release = s.work.released(plan)
	s.awaitPodList(tainted, "^"+regexp.QuoteMeta(before)+"$")
	s.awaitWhole()

	survivor := s.databaseNode(tainted)
	dead := s.others(tainted, survivor)[0]
	expectMatch(t, before, "till Running "+dead.Hostname())
	noError(t, s.site.CutWAN())
	began := time.Now()
	s.kill(dead)
	database, _, _ := strings.Cut(before, "\n")
	s.awaitPodList(tainted, "^"+regexp.QuoteMeta(database)+`\n(signage Pending.*\n){2}till Running `+survivor.Hostname())
	s.awaitSelling()
	s.logf("the till's node died offline: no sales for %v", s.sales.outages(began))
	awaitPage(t, s.site, survivor, "Can we trade? Yes, but at risk", dead.Hostname()+" No answer")
	s.awaitStatusText(survivor, "signage is not running")
	expectMatch(t, s.on(survivor, "kubectl", "-n", "shop", "get", "events", "--field-selector", "reason=Preempted"), "pod/signage-")
	noError(t, s.site.HealWAN())
	s.awaitVerdict(survivor, wire.AtRisk, "ServersMissing", "2 of 3 servers work")
	s.awaitNodesAtHub("no taint of the dead node", onlyOwnTaint)

	s.start(dead)
	s.awaitPodList(tainted, allRunning)
	s.awaitVerdict(survivor, wire.CanTrade, "", "its trade check passes")
	s.wantAllSales()
}

// awaitPodList waits for a pattern in lines of app, phase, node, container ID and the scheduler's message.
func (s *shop) awaitPodList(ask *lab.Node, pattern string) (list string) {
	s.t.Helper()
	const columns = `jsonpath={range .items[*]}{.metadata.labels.app} {.status.phase} {.spec.nodeName} ` +
		`{.status.containerStatuses[*].containerID} {.status.conditions[?(@.type=="PodScheduled")].message}{"\n"}{end}`
	eventually(s.t, 2*time.Minute, "pods that match "+pattern, func() error {
		out, err := ask.Exec(s.t.Context(), "atoll", "kubectl", "-n", "shop", "get", "pods", "-o", columns)
		list = strings.TrimSpace(out)
		if err == nil && !regexp.MustCompile(pattern).MatchString(list) {
			return fmt.Errorf("the pods are\n%s", list)
		}
		return err
	})
	s.logf("pods:\n%s", list)
	return list
}

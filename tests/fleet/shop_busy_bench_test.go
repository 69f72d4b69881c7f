package fleet_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
)

// departments are the namespaces of the further databases. With the shop's own, that makes six databases and 26 pods.
var departments = []string{"bakery", "deli", "fuel", "pharmacy", "post"}

const signage = `apiVersion: apps/v1
kind: Deployment
metadata: {name: signage}
spec:
  replicas: 8
  selector: {matchLabels: {app: signage}}
  template:
    metadata: {labels: {app: signage}}
    spec:
      containers: [{name: signage, image: %s/shop/till:1}]
`

// busyShop has a database, two till APIs and a selling client for each department.
type busyShop struct {
	*shop
	counters []*shop // the same shop with each client's sales
}

func openBusyShop(t *testing.T) *busyShop {
	var hub *hubProcess
	s := openShop(t, shopOptions{
		noChecks: true, diskMB: 10000,
		beforeHub: func(h *hubProcess) { hub = h },
		editFiles: func(files map[string]string) { addDepartments(files, hub.address) },
	})
	b := &busyShop{s, []*shop{s}}
	for _, name := range departments {
		counter := *s
		counter.sales = startTillForHost(t, s.site, s.vip, name+".test")
		b.counters = append(b.counters, &counter)
	}
	return b
}

func addDepartments(files map[string]string, registry string) {
	files["apps/signage/app.yaml"], files["apps/signage/signage.yaml"] = "{}\n", fmt.Sprintf(signage, registry)
	for _, name := range departments {
		edit := strings.NewReplacer(
			"valueFrom: {secretKeyRef: {name: db, key: password}}", "value: benchmark",
			"rules: [{http:", "rules: [{host: "+name+".test, http:",
		)
		files["apps/"+name+"/app.yaml"] = "namespace: " + name + "\n"
		files["apps/"+name+"/db.yaml"] = edit.Replace(files["apps/db/db.yaml"])
		files["apps/"+name+"/till.yaml"] = edit.Replace(files["apps/till/till.yaml"])
	}
}

func (b *busyShop) awaitAllSelling() {
	for _, counter := range b.counters {
		counter.awaitSelling()
	}
}

func (b *busyShop) awaitAllCopies() {
	eventually(b.t, 6*time.Minute, "three copies of each database", func() error {
		list, err := b.nodes[0].Exec(b.t.Context(), "atoll", "volume", "list")
		if err == nil && strings.Count(list, " current") != len(b.nodes)*len(b.counters) {
			err = fmt.Errorf("some copy is behind:\n%s", list)
		}
		return err
	})
}

// gatherDatabases moves all databases to one follower, and returns that node.
func (b *busyShop) gatherDatabases() *lab.Node {
	b.awaitAllSelling()
	b.awaitAllCopies()
	leader := b.vipHolder()
	target, other := b.others(leader)[0], b.others(leader)[1]
	if b.databaseNode(leader) == other {
		target, other = other, target
	}
	b.on(leader, "kubectl", "cordon", leader.Hostname(), other.Hostname())
	b.on(leader, "kubectl", "delete", "pods", "-A", "-l", "app=db", "--field-selector", "spec.nodeName!="+target.Hostname())
	b.awaitAllSelling()
	b.on(leader, "kubectl", "uncordon", leader.Hostname(), other.Hostname())
	b.awaitAllCopies()
	b.awaitFailoverReady()
	return target
}

func (b *busyShop) killBusiestNode() []milestone {
	dead := b.gatherDatabases()
	left := b.others(dead)
	b.logf("%s dies; %s leads", dead.Hostname(), b.vipHolder().Hostname())
	l := timeline{shop: b.shop, fault: time.Now()}
	b.kill(dead)
	b.awaitAllSelling()
	l.addLogged("the node is fenced", `action="take out of service"`, left...)
	var resumed []time.Time
	for _, counter := range b.counters {
		outages := counter.sales.outages(l.fault.Add(-time.Second))
		if len(outages) == 0 {
			b.t.Fatal("a database has refused no sale")
		}
		resumed = append(resumed, outages[len(outages)-1].to)
		counter.wantAllSales()
	}
	l.addFirstAndLast("volume is mounted", b.logTimes(l.fault, "volume mounted", left...))
	l.addFirstAndLast("database takes writes", resumed)
	l.log()
	b.start(dead)
	b.awaitFailoverReady()
	return l.milestones
}

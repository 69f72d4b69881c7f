package fleet_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	databaseFile = "apps/db/db.yaml"
	tillFile     = "apps/till/templates/till.yaml" // only a chart has hooks
	kioskFile    = "apps/kiosk/kiosk.yaml"
	startCommand = "command: [/bin/start-postgres]"
)

// shopKiosk is published, and neither a trade check nor a label says that it matters.
const shopKiosk = `apiVersion: apps/v1
kind: Deployment
metadata: {name: kiosk}
spec:
  replicas: 1
  selector: {matchLabels: {app: kiosk}}
  template:
    metadata: {labels: {app: kiosk}}
    spec: {containers: [{name: kiosk, image: %s/shop/till:1}]}
---
apiVersion: v1
kind: Service
metadata: {name: kiosk}
spec: {type: LoadBalancer, selector: {app: kiosk}, ports: [{port: 8081, targetPort: 8080}]}
`

const slowMigration = `---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, annotations: {helm.sh/hook: post-upgrade}}
spec:
  template:
    spec:
      restartPolicy: Never
      initContainers: [{name: slow, image: %[1]s/shop/db:1, command: [/bin/sh, -c, sleep 25]}]
      containers: [{name: migrate, image: %[1]s/shop/till:1, args: ["create table migrated(n int)"]}]
`

// databaseMistakes replace one text in the database's StatefulSet. @ stands for the hub's registry.
var databaseMistakes = []struct{ name, from, to string }{
	{"argument", startCommand, "command: [/bin/start-postgres, -c, jit=of_]"},
	{"probe", "tcpSocket: {port: 5432}", "tcpSocket: {port: 5433}"},
	{"configmap", "      containers:", "      volumes: [{name: tuning, configMap: {name: tunning}}]\n" +
		"      initContainers: [{name: tune, image: @/shop/db:1, command: [/bin/sh, -c, ':'], volumeMounts: [{name: tuning, mountPath: /tuning}]}]\n      containers:"},
	{"memory", startCommand, startCommand + "\n          resources: {limits: {memory: 4Mi}}"},
	{"command", startCommand, "command: [/bin/start-postgress]"},
	{"secret-key", "key: password", "key: pasword"},
	{"selector", "      containers:", "      nodeSelector: {disk: nvme}\n      containers:"},
	{"init", "      containers:", "      initContainers: [{name: own, image: @/shop/db:1, command: [/bin/sh, -c, chown 0 /etc/passwd]}]\n      containers:"},
	{"mount-path", "mountPath: /data", "mountPath: /date"},
	{"user", "securityContext: {", "securityContext: {runAsUser: 999, "},
	{"image", "shop/db:1", "shop/db:11"},
}

// statefulShop is a shop of one server without a strategy. Its till stops before it is replaced, and has no dependsOn.
type statefulShop struct {
	*shop
	good map[string]string // the files of the first release
}

// Each mistake in the database closes the shop for at most 45 s. A release that cuts a published Service off fails
// without a trade check. Good releases that close the shop for longer stay. ATOLL_SHOP_STEPS=probe,hook selects steps.
func TestShopStatefulMistakes(t *testing.T) {
	tier.Soak(t, 20*time.Minute)
	s := &statefulShop{}
	s.shop = openShop(t, shopOptions{oneNode: true, plainDisks: true, editFiles: func(files map[string]string) {
		_, image, _ := strings.Cut(files[databaseFile], "image: ")
		registry, _, _ := strings.Cut(image, "/")
		files["fleet.yaml"], files["apps/till/app.yaml"], files["apps/kiosk/app.yaml"] = "fleet: 1\nnamespace: shop\n", "{}\n", "{}\n"
		files[tillFile] = strings.Replace(files["apps/till/till.yaml"], "replicas: 2", "replicas: 1\n  strategy: {type: Recreate}", 1)
		files["apps/till/Chart.yaml"] = "{apiVersion: v2, name: till, version: 1.0.0}\n"
		delete(files, "apps/till/till.yaml")
		files[kioskFile], s.good = fmt.Sprintf(shopKiosk, registry), files
	}})
	s.awaitSteady()
	only := os.Getenv("ATOLL_SHOP_STEPS")
	selected := func(step string) bool { return only == "" || slices.Contains(strings.Split(only, ","), step) }
	if selected("dead-service") {
		s.cutOffTheKiosk()
	}
	for _, m := range databaseMistakes {
		if selected(m.name) {
			s.pushMistake(m.name, m.from, m.to)
		}
	}
	if selected("recovery") {
		slow := s.changed(databaseFile, startCommand, `command: [/bin/sh, -c, "sleep 75; exec /bin/start-postgres"]`)
		s.pushGood("recovery", map[string]string{
			databaseFile: strings.Replace(slow, "readinessProbe: {tcpSocket: {port: 5432}", // a new probe is not yet a wrong one
				"ports: [{name: sql, containerPort: 5432}]\n          readinessProbe: {tcpSocket: {port: sql}", 1),
			tillFile:  s.tillThatNeeds("select 1"),
			kioskFile: s.changed(kioskFile, "replicas: 1", "replicas: 0"),
		})
	}
	if selected("hook") {
		s.pushGood("hook", map[string]string{tillFile: s.tillThatNeeds("select n from migrated") + fmt.Sprintf(slowMigration, s.hub.address)})
	}
	s.wantAllSales()
}

func (s *statefulShop) changed(file, from, to string) string {
	s.t.Helper()
	if !strings.Contains(s.good[file], from) {
		s.t.Fatalf("%s lacks %q", file, from)
	}
	return strings.Replace(s.good[file], from, strings.ReplaceAll(to, "@", s.hub.address), 1)
}

// tillThatNeeds returns a till that exits until a statement succeeds.
func (s *statefulShop) tillThatNeeds(sql string) string {
	return s.changed(tillFile, "      containers:", fmt.Sprintf("      initContainers: [{name: check, image: @/shop/till:1, args: [%q]}]\n      containers:", sql))
}

func (s *statefulShop) closedSince(since time.Time) (sum time.Duration) {
	for _, o := range s.sales.outages(since) {
		sum += o.to.Sub(o.from)
	}
	return sum
}

func (s *statefulShop) cutOffTheKiosk() {
	s.work.commit("Mistype the kiosk's selector", map[string]string{kioskFile: s.changed(kioskFile, "selector: {app: kiosk}", "selector: {app: kisok}")})
	pushed := time.Now()
	s.work.push()
	s.awaitShown(shopName, `kiosk +rolledBack .*Service/shop/kiosk is published.*app=kisok now matches no pod`)
	s.logf("dead-service: rolled back %.0f s after the push", time.Since(pushed).Seconds())
	eventually(s.t, 10*time.Second, "the kiosk's port", func() error {
		_, err := fetchFromLAN(s.t.Context(), fmt.Sprintf("http://%s:8081/metrics", s.nodes[0].Address()))
		return err
	})
	s.work.commit("Correct the selector", map[string]string{kioskFile: s.good[kioskFile]})
}

// pushMistake returns once the rollback is final, so that a second try of the release would count too. The first
// mistake comes with a new till, which is not ready without the database and yet must excuse nothing.
func (s *statefulShop) pushMistake(name, from, to string) {
	files := map[string]string{databaseFile: s.changed(databaseFile, from, to), tillFile: s.good[tillFile]}
	if name == "argument" {
		files[tillFile] = s.changed(tillFile, `value: "1"`, `value: "2"`)
	}
	s.work.commit(name, files)
	pushed := time.Now()
	out, err := s.work.try("push", "hub", "main")
	switch {
	case err != nil && strings.Contains(out, "rejected"):
		s.logf("%s: the hub refuses the push:\n%s", name, out)
		s.work.git("reset", "-q", "--hard", "HEAD~")
		return
	case err != nil:
		s.t.Fatal(out, err)
	case name == "image":
		s.awaitShown(shopName, `db +failed .*cannot be staged`)
	default:
		eventually(s.t, time.Minute, "refused sales", func() error {
			if s.closedSince(pushed) == 0 {
				return errors.New("the till sells")
			}
			return nil
		})
		s.awaitSelling()
		s.logf("%s: reopened after %v", name, s.closedSince(pushed))
		s.t.Log(s.awaitShown(shopName, `db +rolledBack .*could not trade after this release`))
	}
	closed := s.closedSince(pushed)
	s.logf("%s: closed for %.0f s", name, closed.Seconds())
	if closed > 45*time.Second {
		s.t.Errorf("%s has closed the shop for more than 45 s", name)
	}
}

func (s *statefulShop) pushGood(name string, files map[string]string) {
	takenBack := func() int {
		log, err := s.nodes[0].Logs()
		noError(s.t, err)
		return strings.Count(log, "release is taken back") + strings.Count(log, "app goes back")
	}
	s.work.commit(name, files)
	pushed, before := time.Now(), takenBack()
	s.release = s.work.push()
	s.awaitTrading(shopName)
	closed := s.closedSince(pushed)
	s.logf("%s: stays, closed for %.0f s", name, closed.Seconds())
	if n := takenBack() - before; n > 0 || closed < 25*time.Second {
		s.t.Errorf("%s was taken back %d times, and has closed the shop for %s", name, n, closed)
	}
}

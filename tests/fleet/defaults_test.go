package fleet_test

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// cronJobIn takes a name and the hours in which the CronJob runs every minute.
const cronJobIn = `{apiVersion: batch/v1, kind: CronJob, metadata: {name: %s}, spec: {schedule: "* %s * * *",
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: "registry.atoll.test/hello:1", args: [once]}]}}}}}}
`

// A site in Tokyo is upgraded from 0.6. What would go wrong later is put right or refused, and what it runs stays.
func TestPushesAreRightOrRefused(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.SixthRelease)
	l := lab.New(t, lab.Options{Binary: releases.V06.Binary(t), RestartAfter: time.Second})
	c, n := &chain{t: t, hub: hubInLab(t, l)}, l.Site(1).Node(1)
	c.hub.binary = releases.V06.Binary(t)
	c.hub.start()
	tokyo, err := time.LoadLocation("Asia/Tokyo")
	noError(t, err)
	comingHours := func(in *time.Location) string {
		hour := time.Now().In(in).Hour()
		return fmt.Sprintf("%d,%d", hour, (hour+1)%24)
	}
	const postgres = `{apiVersion: postgresql.cnpg.io/v1, kind: Cluster, metadata: {name: db}, spec: {instances: 3, storage: {size: 1Gi}}}`
	const scratch = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s}, spec: {selector: {matchLabels: {app: %[1]s}},
  template: {metadata: {labels: {app: %[1]s}}, spec: {volumes: [{name: files, emptyDir: {}}],
    containers: [{name: main, image: "registry.atoll.test/hello:1", volumeMounts: [{name: files, mountPath: /var/lib/postgresql/data}]}]}}}}`

	w := newWorktree(c.hub, "ann")
	w.commit("under 0.6", map[string]string{
		"fleet.yaml":           "fleet: 1\n",
		"apps/shop/app.yaml":   "namespace: shop\n",
		"apps/shop/old.yaml":   fmt.Sprintf(cronJobIn, "old", comingHours(time.UTC)),
		"apps/shop/draft.yaml": fmt.Sprintf(scratch, "draft"),
	})
	c.release = w.push()
	c.install(c.hub.atoll("fleet", "site", "add", "tokyo", "--servers", "1", "--timezone", tokyo.String()), n)
	powerOn(t.Context(), t, n)
	c.awaitShown("tokyo", `shop +healthy`)

	c.hub.stop(syscall.SIGTERM)
	c.hub.binary = binary(t)
	c.hub.start()
	noError(t, n.SetBinary(binary(t)))
	noError(t, n.Restart(t.Context()))
	eventually(t, 2*time.Minute, "the upgraded node", func() error { return n.Ready(t.Context()) })
	c.awaitShown("tokyo", regexp.QuoteMeta(offeredBinary(t, binary(t)).version))

	w.commit("a new CronJob, and a chart whose lines end in NEL", map[string]string{
		"apps/shop/new.yaml":               fmt.Sprintf(cronJobIn, "new", comingHours(tokyo)),
		"apps/menu/app.yaml":               "namespace: shop\npath: chart\n",
		"apps/menu/chart/Chart.yaml":       "{apiVersion: v2, name: menu, version: 1.0.0}\n",
		"apps/menu/chart/templates/m.yaml": strings.ReplaceAll("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: lunch}\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: dinner}\n", "\n", "\u0085"),
	})
	pushed := w.git("push", "hub", "main")
	t.Log(pushed)
	wantText(t, pushed, "in an emptyDir")
	awaitNodeOutput(t, n, "atoll kubectl -n shop get configmaps -o name", `(?s)configmap/dinner.*configmap/lunch`)
	awaitNodeOutput(t, n, `atoll kubectl -n shop get cronjobs -o 'jsonpath={range .items[*]}{.metadata.name}={.spec.timeZone};{end}'`, `^new=Asia/Tokyo;old=;`)
	c.on(n, "kubectl", "-n", "shop", "delete", "jobs", "--all")
	awaitNodeOutput(t, n, "atoll kubectl -n shop get jobs -o name", `(?s)/new-.*/old-`)

	c.hub.atoll("fleet", "site", "add", "osaka") // of three servers, so that a primary can be cut off
	for want, manifest := range map[string]string{"replicates asynchronously": postgres, "in an emptyDir": fmt.Sprintf(scratch, "db")} {
		w.commit("a database that would lose sales", map[string]string{
			"apps/db/app.yaml": "namespace: db\napiVersions: [postgresql.cnpg.io/v1/Cluster]\n", "apps/db/db.yaml": manifest,
		})
		out, err := w.try("push", "hub", "main")
		if t.Log(out); err == nil || !strings.Contains(out, want) {
			t.Errorf("want a refusal with %q: %v", want, err)
		}
		w.git("reset", "--hard", "HEAD~")
	}
}

package dashboard_test

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/dashboard/browser"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const moreObjects = `{apiVersion: v1, kind: ConfigMap, metadata: {name: receipt-layout}, data: {footer: <b>Thank you</b>, managedFields: kept}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: terminal-discovery}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: end-of-day-settlement}
spec:
  schedule: 0 3 * * *
  suspend: true
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
            - {name: settlement-file-uploader, image: "registry.atoll.test/hello:1", envFrom: [{configMapRef: {name: acquirer}}]}
            - {name: opentelemetry-collector, image: "registry.atoll.test/hello:1", envFrom: [{configMapRef: {name: acquirer}}]}
`

const (
	secretValue = "correct-horse"
	siteApps    = "sites/" + longSite + "/apps/"
)

// object selects the row of the first object whose key has a prefix.
func object(prefix string) string { return fmt.Sprintf(".objects > [data-key^=%q] .object", prefix) }

// An app's objects at a real site, as an administrator, a viewer and a team see them.
func TestObjects(t *testing.T) {
	tier.Full(t, 3*time.Minute, tier.Browser)
	if _, err := browser.Find(); err != nil {
		t.Skip(err)
	}
	l := lab.New(t, lab.Options{Binary: binary(t), RestartAfter: time.Second})
	ctx, cancel := lab.Within(8*time.Minute, "an app's objects at a real site")
	defer cancel()
	at, err := l.StartHub(ctx)
	if err != nil {
		t.Fatal(err)
	}
	h := hubIn(t, at.Dir, at.URL)
	platform := owner{hub: h, dir: t.TempDir(), token: h.atoll("fleet", "user", "create", "ann", "--role", "admin")}
	const secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: acquirer-login}\nstringData: {password: " + secretValue + "}"
	encrypted, err := h.run("", nil, "sh", "-c", `echo "$1" | "$0" fleet secret encrypt -`, h.bin, secret)
	if err != nil {
		t.Fatal(err)
	}
	platform.push(longSubject, map[string]string{
		"fleet.yaml": twoTeams, longApp + "/app.yaml": "namespace: store-payments\n", longApp + "/secret.yaml": encrypted + "\n",
		longApp + "/web.yaml": fmt.Sprintf(webApp, longApp, "1", "/healthz"), longApp + "/more.yaml": moreObjects,
	})
	loyalty := h.newTeam("loyalty")
	loyalty.release("points", "1", "")
	store := h.addShop(l.Site(1), longSite, longLabel)
	err = l.Up(ctx)
	if err != nil {
		t.Fatal(err)
	}
	store.serves("points-1")
	p := open(t, h.url, 1440, 900)
	_, err = l.Site(1).Node(1).Exec(ctx, "atoll", "kubectl", "-n", "store-payments", "create", "job", "settlement-by-hand", "--from=cronjob/end-of-day-settlement")
	p.must(err)

	p.signIn(platform.token)
	p.checkObjectsAsAdministrator()
	p.switchUser(h.atoll("fleet", "user", "create", "vic", "--role", "viewer"))
	p.checkObjectsAsViewer()
	p.switchUser(loyalty.token)
	p.checkObjectsAsTeam()
	log, err := os.ReadFile(filepath.Join(h.dir, "audit-fleet.log")) // has every request for Secrets
	p.must(err)
	wantAbsent(t, string(log), "store-payments/secrets")

	p.Expect("/loyalty/deployments/points") // the open page refreshes its YAML while the node stops
	p.must(l.Site(1).Node(1).Stop(ctx))
	h.atoll("kubectl", "wait", "site/"+longSite, "--for=jsonpath={.status.phase}="+string(api.PhaseAway), "--timeout=170s")
	p.visit("/ui/"+siteApps+"points", says(".empty", "The site is offline"))
	p.fits("offline")
}

func (p *page) switchUser(token string) {
	p.click("[data-act=sign-out]")
	p.await(`document.querySelector("#token")`)
	p.signIn(token)
}

func (p *page) checkObjectsAsAdministrator() {
	p.visit("/ui/sites/"+longSite, says("[aria-label=Pods]", "CreateContainerConfigError"))
	p.await(`document.querySelector("[aria-label=Pods]").offsetTop < document.querySelector(".history").offsetTop`)
	p.fits("real-site")
	p.click(`a[href="/ui/` + siteApps + longApp + `"]`)
	pod := object("Pod/store-payments/" + longApp)
	for row, text := range map[string]string{
		object("Deployment"): "readyDeployment is available", object("ReplicaSet"): "ready", pod: "readyRunning on n1",
		object("Service"): "ready", object("Ingress"): "ready", object("ClusterRole"): "ready", object("Job"): "progressing",
		object("Secret"): "never reads Secrets", object("Pod/store-payments/settlement"): `failedCreateContainerConfigError: configmap "acquirer"`,
	} {
		p.await(says(row, text))
	}
	p.await(says("[aria-label=Events] li", `configmap "acquirer" not found`))
	p.fits("objects")
	wantAbsent(p.t, p.fetch("/ui/api/"+siteApps+longApp), secretValue, base64.StdEncoding.EncodeToString([]byte(secretValue)), "loyalty")

	p.click(object("ConfigMap"))
	p.await(says(".yaml", "footer: <b>Thank you</b>\n  managedFields: kept") + " && " + says(".yaml", "  name: receipt-layout"))
	wantAbsent(p.t, p.text(".yaml"), "fieldsV1")
	p.click(pod)
	p.await(says(".yaml", "nodeName: n1") + " && " + says(".object-detail .object-events", "Started"))
	p.fits("yaml")
	p.checkEveryLayout("objects")
	p.click(`[data-show="` + longApp + `"]`)
	p.await(says(".log", "ready as "+longApp))
}

func (p *page) checkObjectsAsViewer() {
	p.visit("/ui/"+siteApps+longApp+"?object=Deployment.apps/store-payments/"+longApp, says(".yaml", "availableReplicas: 1"))
	p.await(says(object("ClusterRole"), `User "vic" cannot list`) + ` && !document.querySelector("[data-act=restart]")`)
	p.Expect("/ui/api/sources")
	p.visit("/ui/sources", says(".error .try", "atoll-fleet-viewer"))
}

func (p *page) checkObjectsAsTeam() {
	p.click("[data-page=sources]")
	p.await(says(".source", "points: version 1") + ` && document.querySelectorAll(".source").length === 1`)
	p.Expect("/ui/api/" + siteApps + longApp)
	p.visit("/ui/"+siteApps+longApp, says(".empty", "No such app at this site"))
	p.visit("/ui/"+siteApps+"points", says(object("Pod"), "readyRunning")+` && !document.querySelector(".filter-note")`)
	before := p.text(object("Pod") + " b")
	p.click(object("Deployment"))
	p.click("[data-act=restart]")
	p.fits("restart")
	p.click("dialog button[type=submit]")
	p.await(says(".yaml", "restartedAt"))
	p.await(says(".objects", "terminating") + " || !" + says(".objects", before))
	p.await(says(object("Pod"), "readyRunning") + " && !" + says(".objects", before))
	p.await(`document.querySelectorAll('.objects > [data-key^="ReplicaSet"]').length === 1`)
}

package fleet_test

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

const closingCronJob = `apiVersion: batch/v1
kind: CronJob
metadata: {name: closing}
spec:
  schedule: "* * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          containers: [{name: main, image: "%s/shop/db:1", command: [/bin/sh, -c, "exit %d"]}]
`

// kioskChart is a second till, whose version comes from a ConfigMap and a Secret that are hooks.
const kioskChart = `apiVersion: v1
kind: ConfigMap
metadata: {name: kiosk, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
data: {MAJOR: "{{ .Values.major }}"}
---
apiVersion: v1
kind: Secret
metadata: {name: kiosk, annotations: {helm.sh/hook: "pre-install,pre-upgrade", fleet.atoll.dev/clear-text: allowed}}
stringData: {MINOR: "{{ .Values.minor }}"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kiosk}
spec:
  selector: {matchLabels: {app: kiosk}}
  template:
    metadata: {labels: {app: kiosk}}
    spec:
      containers:
        - name: till
          image: %s/shop/till:1
          envFrom: [{configMapRef: {name: kiosk}}, {secretRef: {name: kiosk}}]
          env:
            - {name: TILL_VERSION, value: "$(MAJOR).$(MINOR)"}
            - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
          readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1, timeoutSeconds: 3}
---
apiVersion: v1
kind: Service
metadata: {name: kiosk}
spec: {type: LoadBalancer, selector: {app: kiosk}, ports: [{port: 8208, targetPort: 8080}]}
`

// TestShopWorkloads compares the status with what workloads do. A CronJob fails throughout, while a chart's hook
// configuration changes and its Deployment is scaled to zero by hand.
func TestShopWorkloads(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	s.work.commit("Closing and kiosk", map[string]string{
		"apps/closing/app.yaml":             "{}\n",
		"apps/closing/m.yaml":               fmt.Sprintf(closingCronJob, s.hub.address, 3),
		"apps/kiosk/chart/Chart.yaml":       "apiVersion: v2\nname: kiosk\nversion: 1.0.0\n",
		"apps/kiosk/chart/templates/m.yaml": fmt.Sprintf(kioskChart, s.hub.address),
	})
	for _, version := range [][2]string{{"1", "0"}, {"2", "0"}, {"2", "1"}} {
		s.pushKiosk(version[0], version[1])
		s.kioskSells(version[0] + "." + version[1])
		s.hubSays("it runs "+s.release, "fleet", "why", shopName)
	}

	s.inShopNamespace("scale", "deployment/kiosk", "--replicas", "0")
	s.inShopNamespace("wait", "deployment/kiosk", "--for", "jsonpath={.spec.replicas}=1", "--timeout", "1m")
	s.inShopNamespace("rollout", "status", "deployment/kiosk")
	s.kioskSells("2.1")

	const warning = "CronJob/shop/closing: its last run failed: container main ended with exit code 3"
	s.hubSays(`closing +healthy .*warning: `+warning, "fleet", "site", "show", shopName)
	s.hubSays("closing: warning: "+warning, "fleet", "why", shopName)
	s.hubSays(warning, "fleet", "status")
	s.hook.await("firing", "AppWarning", warning)
	s.work.commit("Repair the closing", map[string]string{"apps/closing/m.yaml": fmt.Sprintf(closingCronJob, s.hub.address, 0)})

	s.pushKiosk("3", "crash")
	s.hubSays(`kiosk +rolledBack`, "fleet", "site", "show", shopName)
	s.inShopNamespace("delete", "pod", "-l", "app=kiosk") // a new pod has to find the good values
	s.kioskSells("2.1")

	// The manual's steps around the restore of a claim, without scaling up again.
	s.inShopNamespace("annotate", "deployment/kiosk", "fleet.atoll.dev/drift=ignore")
	s.inShopNamespace("scale", "deployment/kiosk", "--replicas", "0")
	s.hubSays(`Deployment/shop/kiosk is scaled to 0`, "fleet", "why", shopName)
	s.inShopNamespace("annotate", "deployment/kiosk", "fleet.atoll.dev/drift-")
	s.kioskSells("2.1")

	s.hook.await("resolved", "AppWarning", "closing")
	s.wantAllSales()
}

func (s *shop) pushKiosk(major, minor string) {
	s.t.Helper()
	app := fmt.Sprintf("path: chart\nstrategy: {progressDeadline: 45s}\nvalues: {major: %q, minor: %q}\n", major, minor)
	s.work.commit("Kiosk "+major+"."+minor, map[string]string{"apps/kiosk/app.yaml": app})
	s.release = s.work.push()
}

// kioskSells waits until a version of the kiosk answers on the LAN.
func (s *shop) kioskSells(version string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "kiosk "+version+" sells", func() error {
		ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
		defer cancel()
		answer, err := s.sales.request(ctx, http.MethodPost, fmt.Sprintf("http://%s:8208/sale/0", s.nodes[0].Address()), nil)
		if err == nil && answer != "sold by "+version {
			err = fmt.Errorf("it answers %q", answer)
		}
		return err
	})
	s.logf("kiosk %s sells", version)
}

package fleet_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// stockServer serves the files of three claims: a replicated one, a local one, and an expendable one.
const stockServer = `{{- range $name, $class := dict "stock" "replicated" "ledger" "local-path" "cache" "local-path" }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  {{- if eq $name "cache" }}
  annotations: {fleet.atoll.dev/local-data: accepted}
  {{- end }}
spec: {storageClassName: {{ $class }}, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: stock}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: stock}}
  template:
    metadata: {labels: {app: stock}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: registry.atoll.test/hello:1
          readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 2}
          volumeMounts: [{name: stock, mountPath: /stock}, {name: ledger, mountPath: /ledger}, {name: cache, mountPath: /cache}]
      volumes:
        - {name: stock, persistentVolumeClaim: {claimName: stock}}
        - {name: ledger, persistentVolumeClaim: {claimName: ledger}}
        - {name: cache, persistentVolumeClaim: {claimName: cache}}
---
apiVersion: v1
kind: Service
metadata: {name: stock}
spec: {type: LoadBalancer, selector: {app: stock}, ports: [{port: 8091, targetPort: 8080}]}
`

// stockJob writes "0" to the file with its name on a claim. hook is empty for a plain Job.
func stockJob(name, claim, hook string) string {
	if hook != "" {
		hook = ", annotations: {helm.sh/hook: " + hook + "}"
	}
	return fmt.Sprintf(`apiVersion: batch/v1
kind: Job
metadata: {name: %[1]s%[3]s}
spec:
  template:
    spec:
      restartPolicy: OnFailure
      containers:
        - {name: main, image: "registry.atoll.test/tool:1", args: [write, /data/%[1]s, "0"], volumeMounts: [{name: data, mountPath: /data}]}
      volumes: [{name: data, persistentVolumeClaim: {claimName: %[2]s}}]
`, name, claim, hook)
}

// A restore runs no seed over the data that it brings back, and leaves no claim empty that nobody has named.
func TestRestoreKeepsTheData(t *testing.T) {
	tier.Full(t, 4*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), RestartAfter: time.Second})
	c, n := &chain{t: t, hub: hubInLab(t, l)}, l.Site(1).Node(1)
	c.hub.start()
	var recipient string
	c.key, recipient = keyFile(t)
	w := newWorktree(c.hub, "ann")
	w.commit("the stock, with backups", map[string]string{
		"fleet.yaml":                                "fleet: 1\n",
		"apps/settings/app.yaml":                    "{}\n",
		"apps/settings/settings.yaml":               fmt.Sprintf(siteSettingsWith, "backups: {recipients: ["+recipient+"]}"),
		"apps/stock/app.yaml":                       "namespace: shop\npath: chart\n",
		"apps/stock/chart/Chart.yaml":               "apiVersion: v2\nname: stock\nversion: 0.1.0\n",
		"apps/stock/chart/templates/server.yaml":    stockServer,
		"apps/stock/chart/templates/by-job.yaml":    stockJob("by-job", "stock", ""),
		"apps/stock/chart/templates/by-hook.yaml":   stockJob("by-hook", "stock", "post-install"),
		"apps/stock/chart/templates/opening.yaml":   stockJob("opening", "ledger", "post-install"),
		"apps/stock/chart/templates/migration.yaml": stockJob("migration", "stock", "pre-upgrade"),
	})
	c.release = w.push()
	c.install(c.hub.atoll("fleet", "site", "add", "oslo", "--servers", "1"), n)
	powerOn(t.Context(), t, n)
	c.awaitTrading("oslo")

	server := counter{t: t, address: netip.AddrPortFrom(n.Address(), 8091).String()}
	holds := func(path, want string) {
		t.Helper()
		eventually(t, time.Minute, path+" holding "+want, func() error {
			got, err := server.get("/read?path=" + path)
			if err == nil && got != want {
				err = fmt.Errorf("it holds %q", got)
			}
			return err
		})
	}
	counts := []string{"/stock/by-job", "/stock/by-hook", "/ledger/opening"}
	for _, path := range counts {
		holds(path, "0")
		_, err := server.get("/write?data=41&path=" + path)
		noError(t, err)
	}
	c.on(n, "backup", "now")
	c.awaitShown("oslo", `(?s)shop/stock +healthy [^\n]* ago.*local claims are in no backup: shop/ledger;`)
	out, _, err := c.hub.try("fleet", "site", "backups", "check", "oslo")
	if err == nil || !strings.Contains(out, "incomplete") || !strings.Contains(out, "lacks shop/ledger;") {
		t.Errorf("the check ends with %v, and prints\n%s", err, out)
	}

	c.burn(n)
	w.commit("a release after the backup", map[string]string{
		"apps/stock/chart/templates/prices.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: prices}\n",
	})
	c.release = w.push()
	c.refuses("atoll fleet site restore oslo --key FILE --empty-claim shop/ledger", "restore", "oslo", "--key", c.key)
	c.install(c.tokenOf("restore", "oslo", "--servers", "1", "--empty-claim", "shop/ledger"), n)
	powerOn(t.Context(), t, n)
	expectMatch(t, c.recover("restore", "oslo"), `volume shop/stock `, `claim shop/ledger has no backup`)
	c.awaitTrading("oslo")
	holds("/stock/migration", "0")
	holds("/ledger/opening", "0")
	holds("/stock/by-job", "41")
	holds("/stock/by-hook", "41")
}

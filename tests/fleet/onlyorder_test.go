package fleet_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestOnlyAnOrderDeletesData takes a ledger's manifest away from a lone server, and then its data directory.
func TestOnlyAnOrderDeletesData(t *testing.T) {
	tier.Full(t, 3*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), RestartAfter: time.Second})
	n := l.Site(1).Nodes()[0]
	ctx, cancel := lab.Within(15*time.Minute, "the site")
	defer cancel()
	noError(t, l.Up(ctx))
	run := func(script string) string {
		t.Helper()
		out, err := onNode(t, n, "sh", "-ec", script)
		noError(t, err)
		return out
	}
	boot := func(script string) {
		t.Helper()
		run("sync")
		noError(t, n.Kill(ctx))
		noError(t, n.PowerOn(ctx))
		run(script)
		noError(t, n.Start(ctx))
	}
	const (
		manifests = "/var/lib/atoll/server/manifests"
		inFolder  = "cd " + manifests + "; "
		uids      = "atoll kubectl get deployment/journal service/journal pvc/journal -o 'jsonpath={.items[*].metadata.uid}'"
	)
	app := servedApp{
		name: "journal", kind: "Deployment", service: "journal", port: 8101, nodePort: 30101,
		claim: "accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}",
	}
	noError(t, n.WriteFile(manifests+"/journal.yaml", []byte(app.manifests()), 0o600))
	ledger := counter{t: t, address: fmt.Sprintf("%s:%d", n.Address(), app.port)}
	ledger.sell("apples")

	t.Log("a renamed file deletes nothing")
	before := run(uids)
	run(inFolder + "mv journal.yaml sales.yaml")
	awaitNodeOutput(t, n, "atoll kubectl -n kube-system get events", `journal\.yaml is gone`)
	if after := run(uids); after != before {
		t.Fatalf("the objects were %s, and are %s", before, after)
	}

	t.Log("a removed file leaves its claim")
	run(inFolder + "mv sales.yaml sales.yaml.off")
	awaitNodeOutput(t, n, "atoll status", "kept for their data.*PersistentVolumeClaim/default/journal")
	awaitNodeOutput(t, n, "atoll kubectl get pods", "No resources found")
	run(inFolder + "mv sales.yaml.off sales.yaml")
	wantText(t, ledger.sales(), "apples")
	awaitNodeOutput(t, n, "atoll status | grep -c 'kept for their data'", `^0\b`)

	t.Log("without its disk the node waits, and goes on with it")
	boot("mv /var/lib/atoll /var/lib/disk; mkdir /var/lib/atoll; echo '/var/lib/disk /var/lib/atoll none bind,nofail' >>/etc/fstab")
	awaitNodeOutput(t, n, "atoll status", "(?s)NOT OK: this node waits for its data.*/var/lib/atoll is not mounted.*atoll node start-afresh --yes")
	log, err := n.Logs()
	noError(t, err)
	wantText(t, log, "/var/lib/atoll is not mounted")
	run(`test -z "$(ls -A /var/lib/atoll)"; mount -o bind /var/lib/disk /var/lib/atoll`)
	wantText(t, ledger.sales(), "apples")
	awaitNodeOutput(t, n, "atoll node start-afresh --yes", "does not wait for data")

	t.Log("without its data the node waits for the order")
	boot(": >/etc/fstab")
	awaitNodeOutput(t, n, "atoll status", "this node has run before")
	awaitNodeOutput(t, n, "atoll node start-afresh", "add --yes")
	run(`test -z "$(ls -A /var/lib/atoll)"; atoll node start-afresh --yes`)
	awaitNodeOutput(t, n, "atoll kubectl get nodes", `\sReady\s`)
	awaitNodeOutput(t, n, "atoll kubectl get pvc", "No resources found")
}

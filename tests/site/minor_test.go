package site_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A server and an agent of the first release cross a Kubernetes minor with `atoll upgrade`, by way of 0.6.
func TestKubernetesMinor(t *testing.T) {
	tier.Soak(t, 8*time.Minute, tier.FirstRelease, tier.SixthRelease)
	l := lab.New(t, lab.Options{Nodes: 2, Servers: 1, Images: archives(t), RestartAfter: time.Second, Binary: os.Getenv(envBinary)})
	both := l.Site(1).Nodes()
	server, agent := both[0], both[1]
	config, err := server.Configured()
	must(t, err)
	today, err := os.ReadFile(config.Binary)
	must(t, err)
	previous, err := os.ReadFile(released.V06.Binary(t))
	must(t, err)
	for _, n := range both {
		must(t, n.SetBinary(released.V01.Binary(t)))
	}
	must(t, l.Up(within(t, 3*time.Minute, "the site coming up")))
	must(t, agent.WriteFile("/etc/atoll/config.yaml.d/files.yaml", []byte("kubelet-arg+: [maximum-dead-containers=50]\n"), 0o600))
	on(t, server, "sh", "-c", "cp $(command -v atoll) /etc/old")
	must(t, server.WriteFile("/etc/previous", previous, 0o755))
	must(t, server.WriteFile("/etc/new", today, 0o755))
	must(t, server.WriteFile("/etc/far", bytes.ReplaceAll(today, []byte("v1.37."), []byte("v1.39.")), 0o755))
	must(t, server.WriteFile("/etc/flagless", bytes.ReplaceAll(today, []byte("maximum-dead-"), []byte("maximum-gone-")), 0o755))

	check := func(ctx context.Context, n *lab.Node, script, pattern string) error {
		out, err := n.Exec(ctx, "sh", "-c", "("+script+") 2>&1; echo exit $?")
		if err != nil || !regexp.MustCompile("(?s)"+pattern).MatchString(out) {
			return errors.Join(err, errors.New(script+" printed "+out))
		}
		t.Logf("%s: %s\n%s", n.Name(), script, out)
		return nil
	}
	want := func(script, pattern string) {
		t.Helper()
		must(t, check(within(t, 5*time.Minute, script), server, script, pattern))
	}
	await := func(script, pattern string, nodes ...*lab.Node) {
		t.Helper()
		for _, n := range nodes {
			eventually(t, 3*time.Minute, pattern, func(ctx context.Context) error { return check(ctx, n, script, pattern) })
		}
	}
	const (
		upgrade  = "atoll upgrade --yes --to "
		upgraded = "all 2 nodes run the new version"
		skipped  = "cannot be skipped"
		newAPI   = "atoll kubectl get --raw /apis/certificates.k8s.io/v1/clustertrustbundles"
		// The API server keeps this field only with a gate that 1.37 enables, and reads the gate for each request.
		newField = `echo '{"apiVersion":"apps/v1","kind":"StatefulSet","metadata":{"name":"s"},"spec":{
			"updateStrategy":{"rollingUpdate":{"maxUnavailable":2}},"selector":{"matchLabels":{"a":"b"}},
			"template":{"metadata":{"labels":{"a":"b"}},"spec":{"containers":[{"name":"c","image":"i"}]}}}}' |
			atoll kubectl create --dry-run=server -f - -o 'jsonpath=max={..maxUnavailable};'`
	)

	want("atoll kubectl create secret generic early --from-literal pin=4711 && atoll snapshot save --name first", "exit 0")
	want(upgrade+"/etc/previous", "all 2 boxes run the new version")
	want(upgrade+"/etc/new", upgraded)
	await("atoll status", `1\.37 emulates 1\.36.*exit 0`, both...)
	want(newAPI, "NotFound")
	want(newField, "max=;")

	// The old kubelet and containerd take over the pods that the new ones have started, and can stop them.
	apply(t, server, deployment("web", 4))
	awaitPods(t, 2*time.Minute, server, "web", 4, both...)
	before := started(t, server)
	want(upgrade+"/etc/previous", upgraded)
	wantSamePods(t, server, before)
	want("atoll kubectl delete pods -l app=web", "exit 0")
	awaitPods(t, 2*time.Minute, server, "web", 4, both...)
	before = started(t, server)

	want(upgrade+"/etc/new", upgraded)
	want(upgrade+"/etc/flagless", "node n2: kubelet has no flag maximum-dead-containers.*Try: .*exit 1")
	want("atoll upgrade --confirm", "add --yes.*exit 2")
	want("atoll upgrade --confirm --yes", `1\.37 is confirmed`)
	await("atoll status >/tmp/status && ! grep emulates /tmp/status", "exit 0", both...)
	want(newAPI, "ClusterTrustBundleList")
	want(newField, "max=2;")

	want(upgrade+"/etc/old", "cannot go back\nTry: .*exit 1")
	want(upgrade+"/etc/far", skipped+"\nTry: .*exit 1")
	want("/etc/far server", skipped+"\nTry: .*exit 1")

	installer, err := os.ReadFile("../../scripts/install.sh")
	must(t, err)
	must(t, server.WriteFile("/install.sh", installer, 0o644))
	const install = "mkdir -p /run/systemd/system; INSTALL_ATOLL_SKIP_ENABLE=true INSTALL_ATOLL_LOCAL_FILE="
	want(install+"/etc/far sh /install.sh server", skipped+"; nothing was changed")
	want(install+"/etc/old sh /install.sh server", "cannot go back; nothing was changed")
	want(install+"/etc/new sh /install.sh server --kubelet-arg feature-gates=SidecarContainers=true", "unrecognized feature gate")
	want(install+"/etc/new sh /install.sh server", "exit 0")
	wantSamePods(t, server, before)

	// A snapshot of the first release takes the site back to its minor.
	must(t, server.Stop(within(t, time.Minute, "the stop")))
	want("rm -r /run/systemd; atoll snapshot restore --replace $(find /var/lib/atoll -name 'first-*.atollsnap')", "exit 0")
	must(t, server.Start(within(t, time.Minute, "the start")))
	await("atoll status && atoll kubectl get secret early -o 'go-template={{base64decode .data.pin}}'",
		`1\.37 emulates 1\.36.*4711exit 0`, server)
}

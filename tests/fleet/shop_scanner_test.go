package fleet_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// deviceReader is a claim template and a Deployment for a device class. Its arguments are the class, the image and a
// script. The pod meets the Pod Security level restricted.
const deviceReader = `apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: %[1]s}
spec: {spec: {devices: {requests: [{name: device, exactly: {deviceClassName: %[1]s}}]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: %[1]s
  labels: {atoll.dev/needed-to-trade: "true"}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      resourceClaims: [{name: device, resourceClaimTemplateName: %[1]s}]
      containers:
        - name: reader
          image: %[2]s
          args: [-c, %[3]q]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {claims: [{name: device}]}
---
`

const scannerService = `apiVersion: v1
kind: Service
metadata: {name: scanner}
spec: {type: LoadBalancer, selector: {app: scanner}, ports: [{port: 8090, targetPort: 8080}]}
`

// busyboxArchive returns an image archive with Debian's static busybox.
func busyboxArchive(t *testing.T, ref string) string {
	t.Helper()
	binary, err := os.ReadFile("/bin/busybox")
	noError(t, err)
	var archive bytes.Buffer
	noError(t, images.Root{"/bin/sh": binary, "/bin/busybox": binary}.Pack(&archive, images.Image{Ref: ref}))
	file := filepath.Join(t.TempDir(), "busybox.tar")
	noError(t, os.WriteFile(file, archive.Bytes(), 0o600))
	return file
}

// scanningShop has a serial scanner. Lab nodes have no UART, so the port is a node of /dev/zero or /dev/full, which the
// pod tells apart by the minor number. TestMachineDevices has real drivers.
type scanningShop struct{ *shop }

// TestShopScanner moves a shop's scanner between nodes, and reboots the scanner's node without quorum.
func TestShopScanner(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := scanningShop{openShop(t, shopOptions{plainDisks: true})}
	first, second := s.nodes[1], s.nodes[2]
	s.scriptSays(first, "ls /var/lib/kubelet/plugins_registry | grep -c devices", `^0\n`)
	s.plug(first, 5)
	s.install()
	s.awaitScan(s.vip.String(), 5)
	s.awaitTrading(shopName)
	s.wantText(s.inShopNamespace("get", "pods", "-l", "app=scanner", "-o", "jsonpath={.items[*].spec.nodeName}"), first.Hostname())
	s.wantNoWrites()

	const unplugged = "is not plugged into any node"
	s.unplug(first)
	s.awaitVerdict(s.nodes[0], wire.CannotTrade, "AppStopped", unplugged)
	s.hubSays(`Deployment.*scanner.*: device scanner .* is not plugged into any node`, "fleet", "why", shopName)
	if answer, err := s.scan(s.vip.String()); err == nil {
		t.Errorf("without a scanner, the app answers %q", answer)
	}
	s.plug(second, 7)
	s.awaitScan(s.vip.String(), 7)
	s.awaitVerdict(s.nodes[0], wire.CanTrade, "", "passes")

	s.rebootAlone(second)
	s.start(s.others(second)...)
	s.awaitSelling()
	s.awaitScript(second, "atoll kubectl get resourceslices | grep "+second.Hostname())
	s.awaitScan(s.vip.String(), 5)
	s.wantAllSales()
}

func (s scanningShop) install() {
	image := s.hub.address + "/shop/scanner:1"
	s.work.pushArchive("shop/scanner:1", busyboxArchive(s.t, image))
	const script = "cd /tmp; D=/dev/atoll/scanner/tty; " +
		"echo minor `busybox stat -c %T $D` read `busybox head -c 4 $D | busybox wc -c` >index.html; exec busybox httpd -f -p 8080"
	// The site would blame this release for a scanner that is unplugged within its deadline.
	s.work.commit("Allow downtime", s.edited("fleet.yaml", "strategy: {", "strategy: {verdict: ignore, "))
	s.work.commit("A scanner", map[string]string{
		"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + "  deviceClasses: [{name: scanner, serialPort: {path: /dev/ttyS9}}]\n",
		"apps/scanner/app.yaml":       "dependsOn: [settings]\n",
		"apps/scanner/scanner.yaml":   fmt.Sprintf(deviceReader, "scanner", image, script) + scannerService,
	})
	s.release = s.work.push()
}

func (s scanningShop) plug(n *lab.Node, minor int) {
	s.scriptSays(n, fmt.Sprintf("mknod -m 600 /dev/ttyS9 c 1 %d", minor), "exit 0")
}

func (s scanningShop) unplug(n *lab.Node) { s.scriptSays(n, "rm /dev/ttyS9", "exit 0") }

// scan asks the scanner's app from the LAN.
func (s scanningShop) scan(host string) (string, error) {
	client := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(_ context.Context, _, address string) (net.Conn, error) { return dialIn(s.sales.netns, address) },
	}}
	response, err := client.Get("http://" + net.JoinHostPort(host, "8090"))
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(response.Body)
	return strings.TrimSpace(string(body)), errors.Join(err, response.Body.Close())
}

func (s scanningShop) awaitScan(host string, minor int) {
	s.t.Helper()
	began, want := time.Now(), fmt.Sprintf("minor %d read 4", minor)
	eventually(s.t, 3*time.Minute, want, func() error {
		if answer, err := s.scan(host); err != nil || answer != want {
			return errors.Join(err, errors.New(answer))
		}
		return nil
	})
	s.logf("after %s, %s answers %q", time.Since(began).Round(time.Second), host, want)
}

// wantNoWrites waits for longer than the driver's resync.
func (s scanningShop) wantNoWrites() {
	versions := func() string {
		return s.inShopNamespace("get", "deviceclasses,resourceslices,resourceclaims", "-o", "jsonpath={.items[*].metadata.resourceVersion}")
	}
	before := versions()
	time.Sleep(12 * time.Second)
	if after := versions(); after != before || len(strings.Fields(after)) != 3 {
		s.t.Errorf("the versions of the class, the slice and the claim went from %q to %q", before, after)
	}
}

// rebootAlone cuts the power of all nodes and starts one. The port gets another number, and is then replugged.
func (s scanningShop) rebootAlone(n *lab.Node) {
	s.kill(s.nodes...)
	s.start(n)
	s.plug(n, 5)
	s.awaitScan(n.Address().String(), 5)
	s.scriptSays(n, "atoll kubectl create configmap refused", "exit 1")

	s.unplug(n)
	s.awaitScript(n, "atoll status | grep 'device scanner-0 (/dev/ttyS9) of claim shop/scanner-.* is missing'")
	eventually(s.t, time.Minute, "the end of the container", func() error {
		if answer, err := s.scan(n.Address().String()); err == nil {
			return errors.New(answer)
		}
		return nil
	})
	s.statusOf(n)
	s.plug(n, 5)
	s.awaitScan(n.Address().String(), 5)
}

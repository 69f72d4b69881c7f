package fleet_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// volumeAppPod takes the registry, the claim and further fields of the container. The image has no shell.
const volumeAppPod = `terminationGracePeriodSeconds: 1,
        containers: [{name: main, image: "%s/shop/hello:1", %[3]s
          volumeMounts: [{name: data, mountPath: /data}, {name: shell, mountPath: /busybox, readOnly: true}]}],
        volumes: [{name: data, persistentVolumeClaim: {claimName: %[2]s}}, {name: shell, hostPath: {path: /lab/bin/busybox}}]`

const volumeAppManifests = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[1]s}
spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: %[2]s}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: %[3]d
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec: {%[4]s}
---
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec: {type: NodePort, selector: {app: %[1]s}, ports: [{port: 8080, nodePort: %[5]d}]}
`

const volumeAppExport = `apiVersion: batch/v1
kind: CronJob
metadata: {name: export}
spec:
  schedule: "* * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template: {spec: {restartPolicy: Never, %s}}
`

var volumeApps = []string{"blocks", "inodes", "shared", "typo"}

// volumeShop is a shop with volumeApps, each on a claim of its name.
type volumeShop struct{ *shop }

// TestShopVolumes fills volumes, shares one, grows one too far and loses one.
func TestShopVolumes(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := volumeShop{openShop(t, shopOptions{plainDisks: true})}
	s.pushApps()
	var cases sync.WaitGroup
	defer cases.Wait()
	cases.Go(s.fillAndLose)
	cases.Go(s.shareAndUpdate)
	s.exhaustInodes()
	s.growTooFar()
	cases.Wait()
	s.growByDraining()
	s.awaitHubVerdict(wire.CanTrade, "", "")
	s.failOverTogether()
	s.wantAllSales()
}

func (s volumeShop) pushApps() {
	root, err := lab.Repository()
	noError(s.t, err)
	hello := filepath.Join(root, "out", "images", "programs", "hello")
	noError(s.t, lab.BuildStatic(s.t.Context(), root, "./tests/images/hello", hello))
	content, err := os.ReadFile(hello)
	noError(s.t, err)
	s.work.pushImage("shop/hello:1", "hello", content)
	s.on(s.nodes[0], "kubectl", "label", "--overwrite", "namespace", "shop", "pod-security.kubernetes.io/enforce=privileged") // for the hostPath
	s.commitApp("blocks", "32Mi", 1)
	s.commitApp("inodes", "16Mi", 1)
	s.commitApp("typo", "64Mi", 1)
	s.commitApp("shared", "16Mi", 2)
	export := fmt.Sprintf(volumeAppPod, s.hub.address, "shared", `command: [/busybox, sh, -c, "echo exported >> /data/sales"],`)
	s.work.commit("Export", map[string]string{"apps/shared/export.yaml": fmt.Sprintf(volumeAppExport, export)})
	s.work.push()
	s.hubSays(`(?ms)^blocks +healthy.*^inodes +healthy.*^shared +healthy.*^typo +healthy`, "fleet", "site", "show", shopName)
}

func volumeAppPort(app string) int { return 30010 + slices.Index(volumeApps, app) }

func (s volumeShop) commitApp(app, size string, replicas int) {
	manifests := fmt.Sprintf(volumeAppManifests, app, size, replicas, fmt.Sprintf(volumeAppPod, s.hub.address, app, ""), volumeAppPort(app))
	s.work.commit(app+" "+size, map[string]string{"apps/" + app + "/app.yaml": "{}\n", "apps/" + app + "/manifests.yaml": manifests})
}

// volumeView is one way to look at the shop.
type volumeView func() (string, error)

func (s volumeShop) fleet(args ...string) volumeView {
	return func() (string, error) { return s.hub.ask(append([]string{"fleet"}, args...)...) }
}

func (s volumeShop) shell(script string) volumeView {
	return func() (string, error) {
		ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
		defer cancel()
		return s.nodes[0].Exec(ctx, "sh", "-c", `k="atoll kubectl -n shop"; `+script)
	}
}

func (s volumeShop) inPod(app, script string) volumeView {
	return s.shell("$k exec deploy/" + app + " -- /busybox sh -c 'b=/busybox; " + script + "'")
}

func (s volumeShop) fromLAN(app, path string) volumeView {
	return func() (string, error) {
		ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
		defer cancel()
		return s.sales.request(ctx, http.MethodGet, fmt.Sprintf("http://%s:%d%s", s.nodes[0].Address(), volumeAppPort(app), path), nil)
	}
}

// expect waits until a view's output or error matches. A failure does not end the test.
func (s volumeShop) expect(view volumeView, pattern string) {
	s.t.Helper()
	for began, want := time.Now(), regexp.MustCompile(pattern); ; time.Sleep(3 * time.Second) {
		out := fmt.Sprintln(view())
		if found := want.FindString(out); found != "" {
			s.logf("after %s: %s", time.Since(began).Round(time.Second), found)
			return
		}
		if time.Since(began) > 2*time.Minute {
			s.t.Errorf("no match for %s in:\n%s", pattern, out)
			return
		}
	}
}

func (s volumeShop) fillAndLose() {
	s.expect(s.inPod("blocks", "$b dd if=/dev/zero of=/data/a bs=4k; $b sync /data/a; $b dd if=/dev/zero of=/data/b bs=4k; $b df /data"), ` 0 +100%`)
	s.expect(s.fromLAN("blocks", "/sales?add=tea"), "no space left on device")
	s.expect(s.fleet("alerts"), `CRITICAL DiskFilling: .*shop/blocks is 100% full: no space.*`)
	s.expect(s.fleet("site", "show", shopName), `(?s)Verdict: at risk: [^\n]*shop/blocks is full.*shop/blocks +full +32 MiB +100%.*`)
	s.expect(s.shell("atoll status"), `(?s)DEGRADED.*volume shop/blocks is full.*`)

	s.expect(s.shell("$k delete pvc blocks --wait=false && $k delete pod -l app=blocks"), `pod .* deleted`)
	s.expect(s.fleet("site", "show", shopName), `blocks +healthy .*shop/blocks came back on an empty volume.*`)
	s.expect(s.fromLAN("blocks", "/read?path=/data/a"), "no such file")
}

// exhaustInodes also stops the app, after which the usage comes from the copy.
func (s volumeShop) exhaustInodes() {
	s.expect(s.inPod("inodes", "i=0; while true > /data/$i; do i=$((i+1)); done; $b df -i /data"), ` 0 +100%`)
	s.expect(s.fromLAN("inodes", "/sales?add=tea"), "no space left on device")
	s.commitApp("inodes", "16Mi", 0)
	s.work.push()
	s.expect(s.shell("atoll volume list"), `shop/inodes +full .*\(100%\) +- `)
	s.expect(s.fleet("alerts"), `CRITICAL DiskFilling: .*shop/inodes is 100% full: no inodes.*`)
	s.commitApp("inodes", "144Mi", 0)
	s.work.push()
	s.expect(s.shell("atoll volume list"), `shop/inodes +healthy +144 MiB .*\(50%\) +- `)
}

func (s volumeShop) growTooFar() {
	s.commitApp("typo", "1Ti", 1)
	s.work.push()
	s.expect(s.fleet("site", "show", shopName), `rolled back: .*shop/typo cannot grow to 1Ti: server n\d has room.*`)
	s.commitApp("typo", "100Mi", 1)
	s.work.push()
	s.expect(s.fleet("site", "show", shopName), `(?ms)^typo +healthy.*shop/typo +healthy +100 MiB`)
	// Without CAP_SYS_RESOURCE the file system grows only at the next mount.
	s.expect(s.shell("$k get pvc typo; atoll status"), `Bound .* 100Mi|shop/typo cannot grow to 100Mi: .*atoll lacks.*`)
}

// growByDraining follows the remedy for a node without CAP_SYS_RESOURCE. No other case may uncordon meanwhile.
func (s volumeShop) growByDraining() {
	const drain = "n=$($k get pods -l app=typo -o jsonpath={..nodeName}); $k drain $n --pod-selector app=typo"
	s.expect(s.shell(drain+" && $k rollout status deploy/typo; $k uncordon $n"), "successfully rolled out")
	s.expect(s.inPod("typo", "$b df -m /data"), `loop\d+ +[89]\d `)
}

func (s volumeShop) shareAndUpdate() {
	s.expect(s.fromLAN("shared", "/sales?add=tea"), "^ <nil>")
	s.expect(s.shell("$k rollout restart deploy/shared && $k rollout status deploy/shared"), "successfully rolled out")
	s.expect(s.fromLAN("shared", "/sales"), `(?s)exported.*exported`)
	node := s.sharedNode()
	s.expect(s.shell("$k drain "+node+" --pod-selector app=shared && $k rollout status deploy/shared; $k uncordon "+node), "successfully rolled out")
	if s.sharedNode() == node {
		s.t.Errorf("the pods are still on %s after a drain", node)
	}
	s.expect(s.fromLAN("shared", "/sales"), "tea")
}

func (s volumeShop) sharedNode() string {
	out, err := s.shell("$k get pods -l app=shared -o jsonpath={..nodeName}")()
	if len(slices.Compact(strings.Fields(out))) != 1 || err != nil {
		s.t.Errorf("the pods of one claim are on %q, %v", out, err)
	}
	node, _, _ := strings.Cut(out, " ")
	return node
}

func (s volumeShop) failOverTogether() {
	name := s.sharedNode()
	node := s.nodes[max(0, slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n.Hostname() == name }))]
	s.kill(node)
	s.nodes = s.others(node)
	s.expect(s.fromLAN("shared", "/sales"), "tea")
	s.expect(s.shell("$k get deploy shared"), "2/2")
	s.awaitSelling()
}

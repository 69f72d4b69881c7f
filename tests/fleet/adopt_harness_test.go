package fleet_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
)

// foreignCluster is upstream's components on etcd, on one node of the lab, with a hub beyond its uplink.
type foreignCluster struct {
	reconciledSite
	lab        *lab.Lab
	kubeconfig string
	admin      *person // on the shop's LAN, and logged in to the hub
	hubURL     string  // as admin reaches it
}

// newForeignCluster takes the peer and its binaries from the directory that ATOLL_PEER names.
func newForeignCluster(t *testing.T) *foreignCluster {
	t.Helper()
	dir := os.Getenv("ATOLL_PEER")
	if dir == "" {
		t.Skip("needs upstream's components: run `scripts/soak adopt`, which sets ATOLL_PEER")
	}
	l := lab.New(t, lab.Options{Binary: filepath.Join(dir, "peer")})
	c := &foreignCluster{reconciledSite: reconciledSite{t: t, node: l.Site(1).Node(1), hub: hubInLab(t, l)}, lab: l}
	ctx, cancel := lab.Within(5*time.Minute, "starting upstream's components")
	defer cancel()
	noError(t, c.node.PowerOn(ctx))
	binaries, err := filepath.Glob(filepath.Join(dir, "foreign", "*"))
	noError(t, err)
	files := images.Root{}
	noError(t, files.Add(binaries...))
	noError(t, files.AddLinked(ctx, filepath.Join(dir, "foreign", "kubelet"), filepath.Join(dir, "foreign", "kube-apiserver")))
	for path, data := range files {
		if slices.Contains(binaries, path) {
			path = "/var/lib/peer/" + filepath.Base(path)
		}
		noError(t, c.node.WriteFile(path, data, 0o755))
	}
	noError(t, c.node.Start(ctx))
	c.hub.start()
	noError(t, c.node.WaitReady(ctx))
	c.kubeconfig, err = l.Site(1).Kubeconfig()
	noError(t, err)
	c.ctr("images", "import", "/var/lib/atoll/agent/images/hello.tar")
	c.repo, c.hubURL = newWorktree(c.hub, "ann"), relay(t, c.hub)
	c.admin = newPerson(c.hub, c.hubURL, "max", "admin", "")
	c.hub.kubectl("create", "clusterrolebinding", "max", "--clusterrole", "atoll-fleet-editor", "--user", "max")
	// As kubeadm does, for logs and exec.
	c.kubectl("create", "clusterrolebinding", "kubelet-api", "--clusterrole", "system:kubelet-api-admin", "--user", "kube-apiserver-kubelet-client")
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := c.tryKubectl("get", "pods", "-A", "-o", "wide")
			log, _ := onNode(t, c.node, "sh", "-c", "tail -n 40 /var/log/pods/kube-system_atoll-fleet-agent*/agent/*.log")
			t.Logf("%s\nthe agent's log:\n%s", out, log)
		}
	})
	return c
}

func (c *foreignCluster) ctr(args ...string) {
	c.t.Helper()
	_, err := onNode(c.t, c.node, append([]string{"atoll", "ctr", "-n", "k8s.io"}, args...)...)
	noError(c.t, err)
}

// tryKubectl runs upstream's kubectl with the cluster's own kubeconfig.
func (c *foreignCluster) tryKubectl(args ...string) (string, error) {
	cmd := c.admin.command(c.t.Context())
	cmd.Path = filepath.Join(os.Getenv("ATOLL_PEER"), "foreign", "kubectl")
	cmd.Args = append([]string{"kubectl", "--kubeconfig", c.kubeconfig}, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("kubectl %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (c *foreignCluster) kubectl(args ...string) string {
	c.t.Helper()
	out, err := c.tryKubectl(args...)
	noError(c.t, err)
	return out
}

// fleet runs adopt or leave, checks the exit code, and returns all output.
func (c *foreignCluster) fleet(code int, verb string, args ...string) string {
	c.t.Helper()
	cmd := c.admin.command(c.t.Context(), append([]string{"fleet", verb, "--cluster-kubeconfig", c.kubeconfig}, args...)...)
	out, err := cmd.CombinedOutput()
	c.t.Logf("atoll fleet %s %s:\n%s", verb, strings.Join(args, " "), regexp.MustCompile(`(?m)^till +ConfigMap/default/price-.*\n`).ReplaceAll(out, nil))
	if cmd.ProcessState.ExitCode() != code {
		c.t.Fatalf("want the exit code %d: %v", code, err)
	}
	return string(out)
}

// expect is wantText without ending the test, which takes minutes to get as far again.
func (c *foreignCluster) expect(text string, parts ...string) {
	c.t.Helper()
	if !mentions(strings.Join(strings.Fields(text), " "), parts...) {
		c.t.Errorf("want %q in:\n%s", parts, text)
	}
}

// containers identifies the apps' containers; a restart of any changes the result.
func (c *foreignCluster) containers() string {
	return c.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.containerStatuses[*].containerID}")
}

func (c *foreignCluster) awaitWorkloads() {
	c.t.Helper()
	c.kubectl("rollout", "status", "--timeout=3m", "deployment/till", "statefulset/journal")
	eventually(c.t, time.Minute, "old pods gone", func() error {
		if all := strings.Fields(c.containers()); len(all) != 2 {
			time.Sleep(time.Second)
			return fmt.Errorf("containers %v", all)
		}
		return nil
	})
}

// agentMemory returns fields of the agent's /proc/PID/status in MiB.
func (c *foreignCluster) agentMemory() map[string]float64 {
	c.t.Helper()
	pid, err := c.node.FindProcess("atoll-agent")
	noError(c.t, err)
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	noError(c.t, err)
	fields := map[string]float64{}
	for _, m := range regexp.MustCompile(`(VmRSS|VmHWM|RssAnon):\s+(\d+) kB`).FindAllStringSubmatch(string(status), -1) {
		kB, err := strconv.ParseFloat(m[2], 64)
		noError(c.t, err)
		fields[m[1]] = kB / 1024
	}
	return fields
}

package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const siteSettingsWith = "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {%s}\n"

const tiedClass = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local}
provisioner: replicated.atoll.dev
parameters: {copies: "1"}
volumeBindingMode: WaitForFirstConsumer
`

// tiedPod has a name, which is also its claim's, and a node selector.
const tiedPod = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %s}
spec: {storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 32Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, annotations: {telemetry.atoll.dev/logs: "true"}}
spec:
  nodeSelector: {%s}
  terminationGracePeriodSeconds: 1
  volumes: [{name: data, persistentVolumeClaim: {claimName: %[1]s}}]
  containers: [{name: main, image: "registry.atoll.test/tool:1", args: [sleep], volumeMounts: [{name: data, mountPath: /data}]}]
`

const tiedEvent = `{apiVersion: v1, kind: Event, metadata: {name: %s}, type: %s, reason: Drill, message: %[1]s,
  involvedObject: {kind: Pod, namespace: default, name: drill}}`

// tiedSite is three servers with a hub that takes backups and logs.
type tiedSite struct {
	t     *testing.T
	site  *lab.Site
	admin *lab.Node // runs the commands
	sink  *telemetrytest.Sink
}

func (s *tiedSite) atoll(args ...string) string {
	s.t.Helper()
	out, err := onNode(s.t, s.admin, append([]string{"atoll"}, args...)...)
	noError(s.t, err)
	return out
}

func (s *tiedSite) apply(manifest string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "apply", func() error {
		_, err := s.admin.ExecInput(s.t.Context(), []byte(manifest), "atoll", "kubectl", "apply", "-f", "-")
		return err
	})
}

// boot lets the service manager restart atoll, as on a real machine. Lab.Up would give up at the first exit.
func (s *tiedSite) boot(ctx context.Context, nodes ...*lab.Node) {
	s.t.Helper()
	for _, n := range nodes {
		noError(s.t, n.Start(ctx))
	}
	for _, n := range nodes {
		eventually(s.t, 6*time.Minute, n.Name()+" being ready", func() error { return n.WaitReady(ctx) })
	}
}

// start runs a pod with a claim of its name, and returns the pod's node.
func (s *tiedSite) start(name, selector string) string {
	s.t.Helper()
	s.apply(fmt.Sprintf(tiedPod, name, selector))
	awaitOnNode(s.t, s.admin, "Running", "atoll", "kubectl", "get", "pod", name)
	return s.atoll("kubectl", "get", "pod", name, "-o", "jsonpath={.spec.nodeName}")
}

func (s *tiedSite) tool(pod string, args ...string) (string, error) {
	return onNode(s.t, s.admin, append([]string{"atoll", "kubectl", "exec", pod, "--", "/bin/tool"}, args...)...)
}

// restore replaces the ledger by its backup, and returns the node on which a pod without a selector then runs.
func (s *tiedSite) restore() string {
	s.t.Helper()
	s.atoll("kubectl", "delete", "pod", "ledger", "--ignore-not-found", "--force")
	awaitOnNode(s.t, s.admin, "", "atoll", "backup", "restore", "--replace", "--yes", "default/ledger")
	node := s.start("ledger", "")
	if out, err := s.tool("ledger", "cat", "/data/sale"); err != nil || !strings.Contains(out, "milk") {
		s.t.Fatalf("the restored volume has %q: %v", out, err)
	}
	return node
}

// awaitEvents waits until the sink has exactly these events, from whichever nodes.
func (s *tiedSite) awaitEvents(want ...string) {
	s.t.Helper()
	var lines []string
	eventually(s.t, 5*time.Minute, "the events", func() error {
		lines = nil
		for _, n := range s.site.Nodes() {
			for _, line := range s.sink.Lines("store-1/" + n.Hostname() + "/default/drill/kubernetes.events") {
				lines = append(lines, n.Hostname()+" "+line)
			}
		}
		if len(lines) != len(want) || slices.ContainsFunc(want, func(w string) bool { return !strings.Contains(fmt.Sprint(lines), `"message":"`+w) }) {
			return fmt.Errorf("got %q", lines)
		}
		return nil
	})
	s.t.Logf("the receiver has %s", lines)
}

func (s *tiedSite) leader() (leader *lab.Node) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "a leader", func() error {
		out, err := onNode(s.t, s.admin, "atoll", "member", "list")
		for line := range strings.Lines(out) {
			for _, n := range s.site.Nodes() {
				if strings.HasPrefix(line, n.Hostname()) && strings.Contains(line, "leader") {
					leader = n
					return nil
				}
			}
		}
		return errors.Join(err, errors.New(out))
	})
	return leader
}

// Volumes with one copy and warning events share a lab, because both need a hub and a change of the servers.
func TestTiedVolumesAndWarningEvents(t *testing.T) {
	tier.Soak(t, 9*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Servers: 3, RestartAfter: time.Second})
	h := hubInLab(t, l)
	h.flags = []string{"--logs-url", "http://" + labSink + "/v1/logs"}
	h.start()
	s := &tiedSite{t: t, site: l.Site(1), admin: l.Site(1).Node(1), sink: &telemetrytest.Sink{}}
	listener, err := netnstest.Open(strings.TrimPrefix(h.in[1], "--net="), net.Listen, "tcp", labSink)
	noError(t, err)
	receiver := &http.Server{Handler: s.sink, ReadHeaderTimeout: time.Minute}
	go func() { _ = receiver.Serve(listener) }()
	t.Cleanup(func() { _ = receiver.Close() })
	token := h.atoll("fleet", "token", "create", "--site", "store-1", "--servers", "0")
	for _, n := range s.site.Nodes() {
		noError(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token) }))
	}
	owner, err := age.GenerateX25519Identity()
	noError(t, err)
	w := newWorktree(h, "ann")
	w.commit("storage", map[string]string{
		"fleet.yaml": "fleet: 1\n", "base/app.yaml": "", "base/class.yaml": tiedClass,
		"base/settings.yaml": fmt.Sprintf(siteSettingsWith, "telemetry: {intervalSeconds: 5}, backups: {recipients: ["+owner.Recipient().String()+"]}"),
	})
	w.push()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	s.boot(ctx, s.site.Nodes()...)
	awaitOnNode(t, s.admin, "local", "atoll", "kubectl", "get", "storageclass", "local")

	t.Log("overfilling fails in one pod alone")
	leader := s.leader()
	followers := slices.DeleteFunc(slices.Clone(s.site.Nodes()), func(n *lab.Node) bool { return n.Name() == leader.Name() })
	home := followers[0]
	s.admin = followers[1]
	for _, pod := range []string{"greedy", "ledger"} {
		s.start(pod, "kubernetes.io/hostname: "+home.Hostname())
	}
	_, err = s.tool("greedy", "fill", "/data/big", "64")
	if t.Logf("64 MiB into 32 MiB: %v", err); err == nil || !strings.Contains(err.Error(), "no space left on device") {
		t.Error("the volume has no limit")
	}
	for _, args := range [][]string{{"ledger", "fill", "/data/big", "8"}, {"ledger", "write", "/data/sale", "milk"}} {
		_, err = s.tool(args[0], args[1:]...)
		noError(t, err)
	}
	_, err = onNode(t, home, "dd", "if=/dev/zero", "of=/var/lib/atoll/probe", "bs=1M", "count=64", "conv=fsync")
	noError(t, err)
	awaitOnNode(t, s.admin, "full: ", "atoll", "volume", "list")
	list := s.atoll("volume", "list")
	if t.Log(list); !strings.Contains(list, "healthy") || strings.Contains(list, "degraded") || strings.Count(list, " current") != 2 {
		t.Error("a volume has more than one copy, or is degraded for having one")
	}
	s.atoll("kubectl", "delete", "pod/greedy", "pvc/greedy")

	t.Log("a backup restores, and the pod stays with its volume")
	awaitOnNode(t, s.admin, "", "atoll", "backup", "now")
	_, err = s.tool("ledger", "write", "/data/sale", "mistake")
	noError(t, err)
	if node := s.restore(); node != home.Hostname() {
		t.Errorf("the pod has moved to %s", node)
	}
	if out, err := onNode(t, s.admin, "atoll", "backup", "restore", "--to", "copy", "--class", "local-path", "default/ledger"); err == nil {
		t.Errorf("a restore into another driver's class: %s", out)
	}
	for class, flag := range map[string]string{"local": "", "replicated": "replicated"} {
		s.atoll("backup", "restore", "--to", "copy", "--class="+flag, "default/ledger")
		if got := s.atoll("kubectl", "get", "pvc", "copy", "-o", "jsonpath={.spec.storageClassName}"); got != class {
			t.Errorf("the copy has the class %s, not %s", got, class)
		}
		s.atoll("kubectl", "delete", "pvc", "copy")
	}

	t.Log("each warning arrives once, across a cut and a change of leader")
	s.apply(fmt.Sprintf(tiedEvent, "normal", "Normal"))
	s.apply(fmt.Sprintf(tiedEvent, "first", "Warning"))
	s.awaitEvents("first")
	noError(t, s.site.CutWAN())
	s.apply(fmt.Sprintf(tiedEvent, "cut", "Warning"))
	time.Sleep(15 * time.Second)
	leader = s.leader()
	if leader.Name() == s.admin.Name() {
		s.admin = home
	}
	noError(t, leader.Stop(ctx))
	s.apply(fmt.Sprintf(tiedEvent, "handover", "Warning"))
	s.boot(ctx, leader)
	noError(t, s.site.HealWAN())
	s.awaitEvents("first", "cut", "handover")

	t.Log("the volume waits for its server, and moves only with a restore after that server's removal")
	s.admin = followers[1]
	noError(t, home.Kill(ctx))
	awaitOnNode(t, s.admin, "its only copy is on "+home.Hostname()+", which is down", "atoll", "volume", "list")
	if _, err := onNode(t, s.admin, "atoll", "member", "remove", "--yes", home.Hostname()); err == nil || !strings.Contains(err.Error(), "default/ledger") {
		t.Errorf("a removal that abandons the volume: %v", err)
	}
	s.atoll("member", "remove", "--abandon-volumes", "--yes", home.Hostname())
	awaitOnNode(t, s.admin, "which has left the site", "atoll", "volume", "list")
	t.Log(s.atoll("volume", "list"))
	t.Logf("the pod runs on %s\n%s", s.restore(), s.atoll("volume", "list"))
	s.awaitEvents("first", "cut", "handover")
}

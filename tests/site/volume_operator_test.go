package site_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/tests/lab"
)

// operator manages a site's volumes with kubectl and `atoll volume`, on the server at.
type operator struct {
	*shop
	at *lab.Node
}

func newOperator(t *testing.T) *operator {
	t.Helper()
	s := newShop(t, 3, lab.Options{Images: archives(t)})
	return &operator{shop: s, at: s.site.Node(1)}
}

// steps runs subtests in order, and none after one has failed.
func (*operator) steps(t *testing.T) func(string, func(*testing.T)) {
	return func(name string, step func(*testing.T)) {
		if !t.Failed() {
			t.Run(name, step)
		}
	}
}

func (o *operator) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return on(t, o.at, append([]string{"atoll", "kubectl"}, args...)...)
}

// startAlone makes the first node a site of one.
func (o *operator) startAlone(t *testing.T) {
	t.Helper()
	must(t, o.at.Configure(func(c *lab.Config) { c.Args = nil }))
	o.start(t, o.at)
	o.awaitReady(t, time.Minute, o.at)
}

// class binds at once, without a pod.
func (*operator) class(name, more string) string {
	return fmt.Sprintf("apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata: {name: %s}\nprovisioner: %s\n%s\n", name, api.DriverName, more)
}

func (*operator) claim(name, class, size, more string) string {
	return fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %s}
spec: {storageClassName: %s, accessModes: [ReadWriteOnce], resources: {requests: {storage: %s}}, %s}
`, name, class, size, more)
}

const allowHostPaths = `
apiVersion: v1
kind: Namespace
metadata: {name: default, labels: {pod-security.kubernetes.io/enforce: privileged}}
---
`

// podTemplate has the volume "data" on /data, read-only on /readonly, and its directory sub on /sub. Its shell is the
// lab's busybox, because the test images have none.
func (*operator) podTemplate(name, volumes, more string) string {
	return fmt.Sprintf(`
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 1
      %[4]s
      containers:
      - name: main
        image: registry.atoll.test/hello:1
        volumeMounts:
        - {name: data, mountPath: /data}
        - {name: data, mountPath: /readonly, readOnly: true}
        - {name: data, mountPath: /sub, subPath: sub}
        - {name: shell, mountPath: /busybox}
      volumes: [{name: shell, hostPath: {path: %[2]s}}, %[3]s]
`, name, "/lab/bin/busybox", volumes, more)
}

// prefer is for the argument more of a workload.
func (*operator) prefer(node string) string {
	return "affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, preference: " +
		"{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [" + node + "]}]}}]}}"
}

func (o *operator) deployment(name, claim, more string) string {
	return allowHostPaths + "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: " + name + "}\nspec:" +
		o.podTemplate(name, "{name: data, persistentVolumeClaim: {claimName: "+claim+"}}", more)
}

// statefulSet has one pod, with the claim data-NAME-0.
func (o *operator) statefulSet(name, class, more string) string {
	return allowHostPaths + "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: " + name + "}\nspec:" + o.podTemplate(name, "", more) +
		"  volumeClaimTemplates:\n  - metadata: {name: data}\n" +
		"    spec: {storageClassName: " + class + ", accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}\n"
}

// await runs a command on the server until its output has all parts.
func (o *operator) await(t *testing.T, d time.Duration, command string, parts ...string) {
	t.Helper()
	eventually(t, d, fmt.Sprintf("%q printing %q", command, parts), func(ctx context.Context) error {
		out := try(t, o.at, "sh", "-c", "exec 2>&1; "+command)
		if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(out, part) }) {
			o.pause(ctx)
			return fmt.Errorf("it prints:\n%s", out)
		}
		return nil
	})
}

// awaitShell runs a script in an app's ready pod until it prints want, and returns that pod.
func (o *operator) awaitShell(t *testing.T, d time.Duration, app, script, want string) (found pod) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Log(try(t, o.at, "sh", "-c", "atoll volume list; atoll kubectl get pods,pvc,pv -o wide; atoll kubectl get events | tail -30"))
		}
	}()
	eventually(t, d, fmt.Sprintf("%q in %s printing %q", script, app, want), func(ctx context.Context) error {
		list, err := pods(ctx, o.at, app)
		i := slices.IndexFunc(list, func(p pod) bool { return p.ready })
		if i < 0 {
			o.pause(ctx)
			return fmt.Errorf("the pods are %v (%v)", list, err)
		}
		found = list[i]
		ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		out, err := o.at.Exec(ctx, "atoll", "kubectl", "exec", found.name, "--", "/busybox", "sh", "-c", "exec 2>&1; b=/busybox; "+script)
		if !strings.Contains(out, want) {
			o.pause(ctx)
			return fmt.Errorf("it prints %q (%v)", out, err)
		}
		return nil
	})
	return found
}

// pause spares the machine: each look starts atoll twice.
func (*operator) pause(ctx context.Context) {
	retry.Sleep(ctx, 800*time.Millisecond)
}

// write durably stores a word in an app's volume, under its own name.
func (o *operator) write(t *testing.T, d time.Duration, app, word string) pod {
	t.Helper()
	return o.awaitShell(t, d, app, fmt.Sprintf("echo %[1]s | $b dd of=/data/%[1]s conv=fsync && $b sync /data && echo stored", word), "stored")
}

func (o *operator) read(t *testing.T, d time.Duration, app string, words ...string) pod {
	t.Helper()
	return o.awaitShell(t, d, app, "cd /data && $b cat "+strings.Join(words, " "), strings.Join(words, "\n")+"\n")
}

// awaitVolume waits until a claim's volume has this state and these copies, as in "n1 current, n2 unreachable".
func (o *operator) awaitVolume(t *testing.T, d time.Duration, claim string, state api.State, copies string) (found api.Volume) {
	t.Helper()
	eventually(t, d, fmt.Sprintf("volume %s being %s with %s", claim, state, copies), func(ctx context.Context) error {
		out, err := o.at.Exec(ctx, "atoll", "volume", "list", "-o", "json")
		var volumes []api.Volume
		if err != nil || json.Unmarshal([]byte(out), &volumes) != nil {
			return fmt.Errorf("it prints %q (%v)", out, err)
		}
		for _, found = range volumes {
			var have []string
			for _, c := range found.Copies {
				have = append(have, c.Node+" "+string(c.State))
			}
			if found.Claim == claim && found.State == state && strings.Join(have, ", ") == copies {
				return nil
			}
		}
		o.pause(ctx)
		return fmt.Errorf("the volumes are %s", out)
	})
	return found
}

func (o *operator) awaitHealthy(t *testing.T, d time.Duration, claim string) api.Volume {
	t.Helper()
	return o.awaitVolume(t, d, claim, api.Healthy, "n1 current, n2 current, n3 current")
}

func (o *operator) node(name string) *lab.Node {
	all := o.site.Nodes()
	return all[slices.IndexFunc(all, func(n *lab.Node) bool { return n.Hostname() == name })]
}

// avoid moves the operator to a server other than these.
func (o *operator) avoid(nodes ...string) {
	all := o.site.Nodes()
	o.at = all[slices.IndexFunc(all, func(n *lab.Node) bool { return !slices.Contains(nodes, n.Hostname()) })]
}

// awaitCopy waits until a node's disk has a copy of the volume, or has none.
func (*operator) awaitCopy(t *testing.T, n *lab.Node, id string, want bool) {
	t.Helper()
	eventually(t, 60*time.Second, fmt.Sprintf("%s having a copy of %s: %v", n.Hostname(), id, want), func(context.Context) error {
		if out := try(t, n, "ls", "/var/lib/atoll/volumes/copies"); strings.Contains(out, id) != want {
			return fmt.Errorf("it has %q", out)
		}
		return nil
	})
}

// apply skips validation, which spares the server building the OpenAPI documents on a busy machine.
func (o *operator) apply(t *testing.T, objects ...string) {
	t.Helper()
	eventually(t, 30*time.Second, "objects being taken", func(ctx context.Context) error {
		_, err := o.at.ExecInput(ctx, []byte(strings.Join(objects, "---\n")), "atoll", "kubectl", "apply", "--server-side", "--validate=false", "-f", "-")
		return err
	})
}

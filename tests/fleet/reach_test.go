package fleet_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/remotecommand"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const reachPods = `apiVersion: v1
kind: Pod
metadata: {name: box, namespace: tills}
spec:
  containers:
    - {name: box, image: "registry.atoll.test/tool:1", env: [{name: PATH, value: "/lab/bin:/bin"}], volumeMounts: [{name: tools, mountPath: /lab/bin, readOnly: true}]}
  volumes: [{name: tools, hostPath: {path: /lab/bin}}]
---
apiVersion: v1
kind: Pod
metadata: {name: clock, namespace: tills}
spec:
  containers: [{name: clock, image: "registry.atoll.test/tool:1", args: [loop, 250ms, env, PATH]}]
---
apiVersion: v1
kind: Pod
metadata: {name: hello, namespace: tills}
spec:
  containers: [{name: hello, image: "registry.atoll.test/hello:1"}]
`

// People reach a real site through the hub, over a line with 80 ms and 1 % loss.
func TestReach(t *testing.T) {
	tier.Full(t, 2*time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 1, Servers: 1, RestartAfter: time.Second})
	helm := buildTool(t, "helm", "helm", "tool") // while nothing runs yet
	h := hubInLab(t, l)
	if tier.Long() { // atoll has the same code inside, and saves the time to link it
		h.stock = buildTool(t, "kubectl", "../..", "k8s.io/kubernetes/cmd/kubectl")
	}
	h.start()
	token := h.atoll("fleet", "site", "add", "store-1", "--servers", "0", "--label", "region=south")
	h.atoll("fleet", "site", "add", "store-2", "--label", "region=north")
	site := l.Site(1)
	n := site.Node(1)
	if err := n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token) }); err != nil {
		t.Fatal(err)
	}
	noError(t, n.WriteFile("/etc/atoll/config.yaml", []byte("hub-allow: [shell, 'localhost:10248']\n"), 0o600))
	giveShell(t, n)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	powerOn(ctx, t, n)
	eventually(t, 2*time.Minute, "store-1 connected", func() error {
		if out, err := h.ask("kubectl", "get", "site", "store-1", "-o", "jsonpath={.status.phase}"); err != nil || out != "Connected" {
			return fmt.Errorf("it is %q, %w", out, err)
		}
		return nil
	})
	way := lab.Quality{Delay: 40 * time.Millisecond, Loss: 0.01}
	if err := site.ShapeWAN(lab.Shape{To: way, From: way}); err != nil {
		t.Fatal(err)
	}
	url := relay(t, h)
	boss := newPerson(h, url, "boss", "admin", "")
	olaf := newPerson(h, url, "olaf", "operator", "region=south")
	vera := newPerson(h, url, "vera", "viewer", "region=south")
	for _, p := range []*person{boss, olaf, vera} {
		file := filepath.Join(p.home, "store.yaml")
		p.atoll("fleet", "kubeconfig", "--site", "store-1", "--to", file)
		p.kubeconfig = file
		data, err := os.ReadFile(file)
		if err != nil || strings.Contains(string(data), "atollu_") {
			t.Errorf("the kubeconfig holds the token: %v\n%s", err, data)
		}
	}
	t.Run("get, apply, wait", func(t *testing.T) {
		eventually(t, time.Minute, "roles on the site", func() error {
			_, errs, err := boss.try("", "kubectl", "get", "namespaces")
			return withText(err, errs)
		})
		boss.kubectl("create", "namespace", "tills")
		boss.kubectl("label", "namespace", "tills", "pod-security.kubernetes.io/enforce=privileged")
		eventually(t, 10*time.Second, "his role in the new namespace", func() error {
			_, errs, err := olaf.try(reachPods, "kubectl", "apply", "-f", "-")
			return withText(err, errs)
		})
		if _, errs, err := olaf.try("", "kubectl", "-n", "kube-system", "get", "secrets"); err == nil || !strings.Contains(errs, "orbidden") {
			t.Errorf("an operator reads the Secrets of the system: %v %s", err, errs)
		}
		olaf.kubectl("-n", "tills", "wait", "--for=condition=Ready", "--timeout=120s", "pod", "--all")
		if out := vera.kubectl("-n", "tills", "get", "pods", "--no-headers"); strings.Count(out, "Running") != 3 {
			t.Errorf("pods:\n%s", out)
		}
		if out := vera.kubectl("get", "nodes", "--no-headers"); !strings.Contains(out, "n1") {
			t.Errorf("nodes:\n%s", out)
		}
	})
	t.Run("logs are followed", func(t *testing.T) {
		lines, _, stop := vera.start(t, "-n", "tills", "logs", "-f", "--tail=1", "clock")
		defer stop()
		next(t, lines, "the log")
		var late []time.Duration
		for range 20 {
			line := next(t, lines, "the log")
			now := time.Now().UTC()
			at, err := time.Parse("15:04:05.000", strings.Fields(line)[0])
			if err != nil {
				t.Fatal(err)
			}
			midnight := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, time.UTC)
			late = append(late, now.Sub(midnight.Add(at.Sub(time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC)))))
		}
		slices.Sort(late)
		t.Logf("a line from the pod to the terminal over 40 ms one way and 1 %% loss: median %s, longest of 20 %s", late[10].Round(time.Millisecond), late[19].Round(time.Millisecond))
		if late[10] > time.Second {
			t.Errorf("lines are late: %v", late)
		}
	})
	t.Run("exec: input, output, exit code", func(t *testing.T) {
		text := strings.Repeat("typed\n", 10_000)
		if out, errs, err := olaf.try(text, "kubectl", "-n", "tills", "exec", "-i", "box", "--", "tool", "cat", "/dev/stdin"); err != nil || out != text {
			t.Errorf("%d bytes of %d came back: %v %s", len(out), len(text), err, errs)
		}
		_, _, err := olaf.try("", "kubectl", "-n", "tills", "exec", "box", "--", "tool", "fail", "7")
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != 7 {
			t.Errorf("exit code: %v, want 7", err)
		}
		if _, errs, err := vera.try("", "kubectl", "-n", "tills", "exec", "box", "--", "tool", "id"); err == nil || !strings.Contains(errs, `User "vera" cannot create resource "pods/exec"`) {
			t.Errorf("a viewer: %v %s", err, errs)
		}
	})
	t.Run("a shell on a terminal", func(t *testing.T) { shellOnTerminal(t, olaf) })
	t.Run("cp both ways", func(t *testing.T) {
		copyBothWays(t, olaf, 2<<20)
	})
	t.Run("port-forward", func(t *testing.T) {
		lines, _, stop := olaf.start(t, "-n", "tills", "port-forward", "pod/hello", ":8080")
		defer stop()
		m := regexp.MustCompile(`^Forwarding from (127\.0\.0\.1:\d+) -> 8080`).FindStringSubmatch(next(t, lines, "port-forward"))
		if m == nil {
			t.Fatal("kubectl says nothing of a port")
		}
		for range 3 {
			answer, err := http.Get("http://" + m[1] + "/")
			if err != nil {
				t.Fatal(err)
			}
			data, _ := io.ReadAll(answer.Body)
			_ = answer.Body.Close()
			if strings.TrimSpace(string(data)) != "hello from hello" {
				t.Errorf("%s", data)
			}
		}
	})
	t.Run("helm", func(t *testing.T) { helmThrough(t, olaf, helm) })
	t.Run("top, there and on the hub", func(t *testing.T) {
		eventually(t, 2*time.Minute, "top", func() error {
			_, errs, err := vera.try("", "kubectl", "top", "nodes")
			if err != nil {
				return fmt.Errorf("%w: %s", err, errs)
			}
			return nil
		})
		eventually(t, 2*time.Minute, "top on the hub", func() error {
			out, errs, err := h.try("kubectl", "top", "nodes", "--no-headers")
			if err != nil || !regexp.MustCompile(`store-1\s+\d+m\s+\d+%\s+\d+Mi\s+\d+%`).MatchString(out) {
				return fmt.Errorf("%w: %s%s", err, out, errs)
			}
			return nil
		})
		t.Logf("on the hub:\n%s\n%s", h.kubectl("get", "nodes", "-o", "wide"), h.kubectl("top", "nodes"))
		if out := h.kubectl("get", "node", "store-1", "--no-headers"); !regexp.MustCompile(`^store-1\s+Ready\s+site\s+\S+\s+v1\.\S+\s+1/1\s`).MatchString(out) {
			t.Errorf("node: %s", out)
		}
		if _, errs, err := h.try("kubectl", "drain", "store-1", "--force"); err == nil || !strings.Contains(errs, "pods are on the sites") {
			t.Errorf("drain: %v %s", err, errs)
		}
		if _, errs, err := h.try("kubectl", "delete", "node", "store-1"); err == nil || !strings.Contains(errs, "picture of a whole site") {
			t.Errorf("delete: %v %s", err, errs)
		}
		h.kubectl("describe", "node", "store-1")
	})
	t.Run("another region's site is out of reach by its address", func(t *testing.T) {
		data, err := os.ReadFile(vera.kubeconfig)
		if err != nil {
			t.Fatal(err)
		}
		north := *vera
		north.kubeconfig = filepath.Join(vera.home, "north.yaml")
		if err := os.WriteFile(north.kubeconfig, bytes.ReplaceAll(data, []byte("/sites/store-1/"), []byte("/sites/store-2/")), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, errs, err := north.try("", "kubectl", "get", "pods", "-A"); err == nil || !strings.Contains(errs, "vera may not reach site store-2") {
			t.Errorf("%v %s", err, errs)
		}
		if out := vera.atoll("fleet", "site", "list"); strings.Contains(out, "store-2") || !strings.Contains(out, "store-1") {
			t.Errorf("sites that vera sees:\n%s", out)
		}
		if _, errs, err := vera.try("", "kubectl", "--as", "boss", "get", "pods", "-A"); err == nil || !strings.Contains(errs, "nobody acts as somebody else") {
			t.Errorf("--as: %v %s", err, errs)
		}
	})
	t.Run("diagnose, and the status page", func(t *testing.T) { diagnoseThrough(t, site, olaf, vera) })
	t.Run("a shell on the node, and a tunnel", func(t *testing.T) { shellAndTunnel(t, boss) })
	t.Run("contexts for many sites", func(t *testing.T) { manyContexts(t, h, vera) })
	t.Run("grants by the command line", func(t *testing.T) { grantAnew(t, h, newPerson(h, url, "gina", "viewer", "region=south")) })
	t.Run("both audit logs name the person", func(t *testing.T) {
		var session string
		eventually(t, time.Minute, "the hub's audit log", func() error {
			data, err := os.ReadFile(filepath.Join(h.dir, "audit-fleet.log"))
			if err != nil {
				return err
			}
			m := regexp.MustCompile(`"event":"reach.open","user":"olaf","site":"store-1","role":"operator","session":"([0-9a-f]{16})","verb":"GET","path":"/api/v1/namespaces/tills/pods/box/exec"`).FindSubmatch(data)
			if m == nil {
				return errors.New("no exec of olaf")
			}
			session = string(m[1])
			return nil
		})
		eventually(t, time.Minute, "the site's audit log", func() error {
			data, err := n.ReadFile("/var/lib/atoll/server/logs/audit.log")
			if err != nil {
				return err
			}
			for _, line := range strings.Split(string(data), "\n") {
				if strings.Contains(line, session) && strings.Contains(line, `"impersonatedUser":{"username":"olaf"`) && strings.Contains(line, "pods/box/exec") {
					return nil
				}
			}
			return errors.New("no exec of olaf in session " + session)
		})
	})
	t.Run("a hundred sessions at once", func(t *testing.T) {
		tier.LongStep(t)
		hundredSessions(t, h, olaf)
	})
	t.Run("a deleted token ends what is open", func(t *testing.T) {
		thief := newPerson(h, url, "thief", "operator", "region=south")
		thief.kubeconfig = filepath.Join(thief.home, "store.yaml")
		thief.atoll("fleet", "kubeconfig", "--site", "store-1", "--to", thief.kubeconfig)
		lines, logs, _ := thief.start(t, "-n", "tills", "logs", "-f", "--tail=1", "clock")
		next(t, lines, "the log")
		go func() {
			for range lines {
			}
		}()
		_, shell, _ := thief.start(t, "-n", "tills", "exec", "box", "--", "tool", "sleep")
		eventually(t, time.Minute, "the session of the thief", func() error {
			data, err := os.ReadFile(filepath.Join(h.dir, "audit-fleet.log"))
			if err != nil || !regexp.MustCompile(`"user":"thief".*pods/box/exec`).Match(data) {
				return errors.New("not there yet")
			}
			return err
		})
		began := time.Now()
		h.atoll("fleet", "user", "delete", thief.id)
		for _, ended := range []<-chan error{logs, shell} {
			select {
			case <-ended:
			case <-time.After(15 * time.Second):
				t.Error("a session goes on")
			}
		}
		t.Logf("from deleting the token to the end of both: %s", time.Since(began).Round(time.Millisecond))
	})
	t.Run("a hub that stops or is killed ends sessions, and the next call works", func(t *testing.T) {
		tier.LongStep(t)
		for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
			lines, ended, _ := vera.start(t, "-n", "tills", "logs", "-f", "--tail=1", "clock")
			next(t, lines, "the log")
			go func() {
				for range lines {
				}
			}()
			h.stop(signal)
			select {
			case err := <-ended:
				if signal == syscall.SIGTERM && err != nil {
					t.Errorf("after %s: %v", signal, err)
				}
			case <-time.After(20 * time.Second):
				t.Errorf("after %s the command goes on", signal)
			}
			h.start()
			began := time.Now()
			eventually(t, time.Minute, "the next call", func() error {
				_, errs, err := vera.try("", "kubectl", "-n", "tills", "get", "pods")
				if err != nil {
					return fmt.Errorf("%w: %s", err, errs)
				}
				return nil
			})
			t.Logf("after %s, from the hub's being ready to an answer of the site: %s", signal, time.Since(began).Round(10*time.Millisecond))
		}
	})
	t.Run("figures on a line without delay", func(t *testing.T) {
		tier.LongStep(t)
		if err := site.ShapeWAN(lab.Shape{}); err != nil {
			t.Fatal(err)
		}
		copyBothWays(t, olaf, 32<<20)
	})
}

// withText adds to an error what a program said.
func withText(err error, text string) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", err, text)
}

// buildTool builds a stock program that Debian does not have, from a package as the module in a folder pins it.
func buildTool(t *testing.T, name, module, pkg string) string {
	t.Helper()
	path, err := filepath.Abs("../../out/bin/" + name)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "build", "-C", module, "-tags", "providerless,osusergo,netgo", "-trimpath", "-ldflags=-s -w", "-o", path, pkg)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", name, err, out)
	}
	return path
}

// helmThrough installs, changes and removes a chart.
func helmThrough(t *testing.T, p *person, helm string) {
	chart := filepath.Join(p.home, "chart")
	for name, text := range map[string]string{
		"Chart.yaml": "apiVersion: v2\nname: note\nversion: 1.0.0\n", "values.yaml": "text: first\n",
		"templates/note.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: {{ .Release.Name }}}\ndata: {text: {{ .Values.text }}}\n",
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(chart, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(chart, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{
		{"install", "memo", chart}, {"upgrade", "memo", chart, "--set", "text=second", "--wait"}, {"list"}, {"status", "memo"}, {"uninstall", "memo"},
	} {
		cmd := p.command(t.Context())
		cmd.Path, cmd.Args = helm, append([]string{"helm", "--namespace", "tills"}, args...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("helm %s: %v\n%s", args[0], err, out)
		}
		if args[0] == "list" && (!strings.Contains(string(out), "memo") || p.kubectl("-n", "tills", "get", "configmap", "memo", "-o", "jsonpath={.data.text}") != "second") {
			t.Errorf("after the upgrade:\n%s", out)
		}
	}
}

func copyBothWays(t *testing.T, p *person, size int) {
	t.Helper()
	data := make([]byte, size)
	_, _ = rand.Read(data)
	there, back := filepath.Join(p.home, "there"), filepath.Join(p.home, "back")
	if err := os.WriteFile(there, data, 0o600); err != nil {
		t.Fatal(err)
	}
	for i, args := range [][]string{{"cp", there, "tills/box:/tmp/there"}, {"cp", "tills/box:/tmp/there", back}} {
		began := time.Now()
		if _, errs, err := p.try("", append([]string{"kubectl"}, args...)...); err != nil {
			select {
			case <-p.h.ended:
				t.Error("the hub ended")
			default:
			}
			log, _ := os.ReadFile(filepath.Join(p.h.dir, "audit-fleet.log"))
			t.Fatalf("cp: %v %s\n%s", err, errs, tail(string(log), 6))
		}
		took := time.Since(began)
		t.Logf("cp of %d MiB %s: %s, %.2f MB/s", size>>20, []string{"to the pod", "from it"}[i], took.Round(10*time.Millisecond), float64(size)/took.Seconds()/1e6)
	}
	if got, err := os.ReadFile(back); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes came back of %d: %v", len(got), len(data), err)
	}
}

// memory is what the hub's process has, and what its Go heap and stacks hold, in KiB.
func memory(t *testing.T, h *hubProcess) (resident, held int) {
	t.Helper()
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`VmRSS:\s+(\d+) kB`).FindSubmatch(data)
	if resident, err = strconv.Atoi(string(m[1])); err != nil {
		t.Fatal(err)
	}
	metrics := h.kubectl("get", "--raw", "/metrics")
	for _, name := range []string{"go_memstats_heap_inuse_bytes", "go_memstats_stack_inuse_bytes"} {
		m := regexp.MustCompile(`(?m)^` + name + ` (\S+)`).FindStringSubmatch(metrics)
		if m == nil {
			t.Fatalf("the hub does not tell %s", name)
		}
		n, err := strconv.ParseFloat(m[1], 64)
		if err != nil {
			t.Fatal(err)
		}
		held += int(n) >> 10
	}
	return resident, held
}

// hundredSessions opens that many shells with the library that kubectl has, and types into each.
func hundredSessions(t *testing.T, h *hubProcess, p *person) {
	const count = 100
	config, err := clientcmd.BuildConfigFromFlags("", p.kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	config.QPS = -1
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	before, heldBefore := memory(t, h)
	began := time.Now()
	var ran, up sync.WaitGroup
	failed := make(chan error, count)
	up.Add(count)
	end := make(chan struct{})
	for i := range count {
		ran.Go(func() {
			r := client.CoreV1().RESTClient().Post().Resource("pods").Namespace("tills").Name("box").SubResource("exec").
				VersionedParams(&corev1.PodExecOptions{Command: []string{"cat"}, Stdin: true, Stdout: true}, scheme.ParameterCodec)
			e, err := remotecommand.NewWebSocketExecutor(config, http.MethodGet, r.URL().String())
			in, keys := io.Pipe()
			echo, out := io.Pipe()
			go func() {
				text := fmt.Sprintf("session %03d\n", i)
				_, _ = io.WriteString(keys, text)
				got := make([]byte, len(text))
				if _, err := io.ReadFull(echo, got); err != nil || string(got) != text {
					failed <- fmt.Errorf("session %d: %q, %w", i, got, err)
				}
				up.Done()
				<-end
				_ = keys.Close()
				_, _ = io.Copy(io.Discard, echo)
			}()
			if err == nil {
				err = e.StreamWithContext(context.Background(), remotecommand.StreamOptions{Stdin: in, Stdout: out})
			}
			_ = out.CloseWithError(err)
			if err != nil {
				failed <- fmt.Errorf("session %d: %w", i, err)
			}
		})
	}
	up.Wait()
	took := time.Since(began)
	open, held := memory(t, h)
	close(end)
	ran.Wait()
	close(failed)
	for err := range failed {
		t.Error(err)
	}
	t.Logf("%d sessions open and answering after %s; the hub went from %d to %d MiB resident, its heap and stacks from %d to %d MiB: %d and %d KiB a session",
		count, took.Round(10*time.Millisecond), before>>10, open>>10, heldBefore>>10, held>>10, (open-before)/count, (held-heldBefore)/count)
}

package fleet_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// hubInLab prepares a hub at the far end of the sites' lines: only what passes a line reaches it, and the host's own way to the boxes does not
// lead there.
func hubInLab(t *testing.T, l *lab.Lab) *hubProcess {
	t.Helper()
	address, err := l.World()
	if err != nil {
		t.Fatal(err)
	}
	pid, err := l.WorldPID()
	if err != nil {
		t.Fatal(err)
	}
	h := newHub(t, net.JoinHostPort(address.String(), "443"))
	h.in = inNetworkOf(pid)
	return h
}

// inNetworkOf is the beginning of a command line that runs in the network of a process.
func inNetworkOf(pid int) []string {
	return []string{"nsenter", "--net=/proc/" + strconv.Itoa(pid) + "/ns/net", "--"}
}

// fromOutside counts what begins at the far side of a site's line: connections, datagrams, pings. The router sees all that comes over the line. After
// a power cut the other side may end a connection that the boxes have forgotten; nothing begins with that.
type fromOutside struct {
	t   *testing.T
	pid int
}

// watchLine counts from now on. What answers a connection that the site has opened is none of it.
func watchLine(t *testing.T, s *lab.Site) fromOutside {
	t.Helper()
	pid, err := s.RouterPID()
	if err != nil {
		t.Fatal(err)
	}
	f := fromOutside{t, pid}
	f.nft("-f", write(t, `table ip watch {
	chain line {
		type filter hook prerouting priority -10; policy accept;
		iifname "wan0" tcp flags & (syn | ack) == syn counter name opened
		iifname "wan0" meta l4proto != tcp ct state new counter name opened
		iifname "wan0" counter name arrived
	}
	counter opened { }
	counter arrived { }
}
`))
	return f
}

func (f fromOutside) nft(args ...string) string {
	f.t.Helper()
	args = append(append(inNetworkOf(f.pid), "nft"), args...)
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		f.t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

var packets = regexp.MustCompile(`packets (\d+)`)

func (f fromOutside) count(name string) int {
	f.t.Helper()
	found := packets.FindStringSubmatch(f.nft("list", "counter", "ip", "watch", name))
	if found == nil {
		f.t.Fatalf("no counter %s", name)
	}
	n, err := strconv.Atoi(found[1])
	if err != nil {
		f.t.Fatal(err)
	}
	return n
}

// onNode runs a program on a node.
func onNode(t *testing.T, n *lab.Node, argv ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return n.Exec(ctx, argv...)
}

// available waits until a deployment of a site has all its pods.
func available(t *testing.T, n *lab.Node, namespace, name string) {
	t.Helper()
	eventually(t, 5*time.Minute, name+" on the site", func() error {
		out, err := onNode(t, n, "atoll", "kubectl", "-n", namespace, "get", "deployment", name, "-o", "jsonpath={.spec.replicas}/{.status.availableReplicas}/{.metadata.generation}/{.status.observedGeneration}")
		if err != nil {
			return err
		}
		part := strings.Split(out, "/")
		if len(part) != 4 || part[0] != part[1] || part[2] != part[3] {
			return fmt.Errorf("replicas, available, generation, observed: %s", out)
		}
		return nil
	})
}

// powerOn starts boxes at once, because a site forms only when it has them all, and waits until they are Ready.
func powerOn(ctx context.Context, t *testing.T, boxes ...*lab.Node) {
	t.Helper()
	g, ctx := errgroup.WithContext(ctx)
	for _, n := range boxes {
		g.Go(func() error {
			if err := n.Start(ctx); err != nil {
				return err
			}
			return n.WaitReady(ctx)
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
}

// The example fleet on a real site.
func TestRealSite(t *testing.T) {
	tier.Smoke(t, 2*time.Minute)
	nodes := 1 // TestShop and TestThreeBlankBoxes deliver to three
	if n, err := strconv.Atoi(os.Getenv("ATOLL_FLEET_NODES")); err == nil {
		nodes = n
	}
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: nodes, Servers: nodes, RestartAfter: time.Second})
	h := hubInLab(t, l)
	h.start()
	w := newWorktree(h, "ann")
	example, err := filepath.Abs("../../manifests/examples/fleet")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-r", example+"/.", w.dir).CombinedOutput(); err != nil {
		t.Fatalf("copy the example: %v\n%s", err, out)
	}
	w.commit("the example", nil)
	release := w.push()
	const name = "store-0421" // the example declares it
	token := h.atoll("fleet", "token", "create", "--site", name, "--servers", "0")

	site := l.Site(1)
	var siteToken string
	if nodes > 1 {
		siteToken = h.atoll("token", "generate", "--site", "shop", "--servers", strconv.Itoa(nodes))
	}
	began := time.Now()
	for _, n := range site.Nodes() {
		err := n.Configure(func(c *lab.Config) {
			c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token)
			if siteToken != "" {
				c.Args = []string{"--token", siteToken, "--hub", h.url(), "--hub-token", token}
			}
			c.Args = append(c.Args, "--vip", "auto")
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	line := watchLine(t, site)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	powerOn(ctx, t, site.Nodes()...)
	n := site.Node(1)
	awaitSite := func(release string) {
		t.Helper()
		eventually(t, 8*time.Minute, name+" at "+release, func() error {
			out, err := h.ask("kubectl", "get", "site", name, "-o", "jsonpath={.status.phase} {.status.current} {.status.apps} {.status.message}")
			if err != nil || !strings.HasPrefix(out, "Connected "+release+" ") {
				shown, _ := h.ask("fleet", "site", "show", name)
				return fmt.Errorf("%s, %w\n%s", out, err, shown)
			}
			return nil
		})
	}
	t.Run("the release runs on the site", func(t *testing.T) {
		available(t, n, "shop", "pos")
		awaitSite(release)
		t.Logf("from power-on to the whole release: %s\n%s", time.Since(began).Round(time.Second), h.atoll("fleet", "site", "show", name))
		out, err := onNode(t, n, "atoll", "kubectl", "-n", "shop", "get", "deployment", "pos", "-o", `jsonpath={.spec.template.spec.containers[0].env[?(@.name=="LANES")].value}`)
		if err != nil || out != "lanes-14" { // what the site declares, not the group's 12
			t.Errorf("the site's variable: %q, %v", out, err)
		}
		eventually(t, time.Minute, "a page through the Ingress on the VIP", func() error {
			vip, err := onNode(t, n, "atoll", "kubectl", "-n", "shop", "get", "ingress", "pos", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}")
			if err != nil || slices.ContainsFunc(site.Nodes(), func(n *lab.Node) bool { return n.Address().String() == vip }) {
				return fmt.Errorf("the first address is %q: %w", vip, err)
			}
			page, err := fetchFromLAN(t.Context(), "http://"+vip+"/")
			if err == nil && !strings.HasPrefix(page, "hello from pos-") {
				err = fmt.Errorf("the page is %q", page)
			}
			return err
		})
	})
	t.Run("a change rolls it, and a changed Job runs again", func(t *testing.T) {
		changed := map[string]string{}
		change := func(name, from, to string) {
			data, err := os.ReadFile(filepath.Join(w.dir, name))
			if err != nil {
				t.Fatal(err)
			}
			changed[name] = strings.Replace(string(data), from, to, 1)
		}
		run := func() string {
			out, err := onNode(t, n, "atoll", "kubectl", "-n", "shop", "get", "job", "pos-printer-check", "-o", "jsonpath={.metadata.uid} {.status.succeeded}")
			if err != nil || !strings.HasSuffix(out, " 1") {
				t.Fatalf("the Job: %q, %v", out, err)
			}
			return out
		}
		before := run()
		change("apps/pos/base/deployment.yaml", "2026.11", "2026.12")
		change("apps/pos/base/printer-check.yaml", "cpu: 10m", "cpu: 11m")
		w.commit("a new version", changed)
		pushed := time.Now()
		release = w.push()
		eventually(t, 3*time.Minute, "the new version", func() error {
			out, err := onNode(t, n, "atoll", "kubectl", "-n", "shop", "get", "deployment", "pos", "-o", `jsonpath={.spec.template.spec.containers[0].env[?(@.name=="VERSION")].value}`)
			if err != nil || out != "2026.12" {
				return fmt.Errorf("%q, %w", out, err)
			}
			return nil
		})
		t.Logf("from push to applied: %s", time.Since(pushed).Round(100*time.Millisecond))
		awaitSite(release)
		if after := run(); after == before {
			t.Error("the Job of before is still there")
		}
	})
	t.Run("what somebody adds by hand is taken back", func(t *testing.T) {
		if _, err := onNode(t, n, "atoll", "kubectl", "-n", "shop", "set", "env", "deployment/pos", "THEIRS=1"); err != nil {
			t.Fatal(err)
		}
		eventually(t, 30*time.Second, "the variable is gone", func() error {
			out, err := onNode(t, n, "atoll", "kubectl", "-n", "shop", "get", "deployment", "pos", "-o", "jsonpath={.spec.template.spec.containers[0].env[*].name}")
			if err != nil || strings.Contains(out, "THEIRS") || !strings.Contains(out, "LANES") {
				return fmt.Errorf("%q, %w", out, err)
			}
			return nil
		})
		available(t, n, "shop", "pos")
	})
	t.Run("power and line are cut, and the pods come back", func(t *testing.T) {
		if err := site.CutWAN(); err != nil {
			t.Fatal(err)
		}
		if err := l.Kill(ctx, site.Nodes()...); err != nil {
			t.Fatal(err)
		}
		w.commit("meanwhile", map[string]string{"README.md": "changed while the site was away\n"})
		meanwhile := w.push()
		powerOn(ctx, t, site.Nodes()...)
		available(t, n, "shop", "pos")
		// What somebody deletes comes back without the hub, too.
		// Soon after a boot, the node's API proxy may still change servers, which ends the requests under way.
		eventually(t, time.Minute, "deleting pos", func() error {
			_, err := onNode(t, n, "atoll", "kubectl", "-n", "shop", "delete", "deployment", "pos", "--ignore-not-found", "--wait=false")
			return err
		})
		available(t, n, "shop", "pos")
		if err := site.HealWAN(); err != nil {
			t.Fatal(err)
		}
		awaitSite(meanwhile)
	})
	t.Run("nothing ever connects to the site from outside", func(t *testing.T) {
		if n := line.count("opened"); n != 0 {
			t.Errorf("%d packets came over the line that answer nothing the site has asked", n)
		}
		// The counter sees what it is meant to see.
		pid, err := l.WorldPID()
		if err != nil {
			t.Fatal(err)
		}
		knock := append(inNetworkOf(pid), "curl", "-sk", "--max-time", "5", "https://"+n.Address().String()+":6443/livez")
		_ = exec.Command(knock[0], knock[1:]...).Run() // whether it is let in does not matter
		if line.count("opened") == 0 {
			t.Error("a connection from outside was not counted")
		}
	})
}

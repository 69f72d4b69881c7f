package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/imagetest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const containerdRoot = "/var/lib/atoll/agent/containerd"

// stagingSite is three servers with disks of their own and no images, a hub, and a registry that the hub does not
// serve.
type stagingSite struct {
	*lab.Site
	lab      *lab.Lab
	hub      *hubProcess
	work     *worktree
	uplink   fromOutside
	registry *imagetest.Registry // registry.test
	hello    []byte
}

func newStagingSite(t *testing.T) *stagingSite {
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Servers: 3, RestartAfter: time.Second, Images: []string{}, DiskMB: 2000})
	_, err := images.Build(t.Context(), "../..", "../../out/images")
	noError(t, err)
	s := &stagingSite{Site: l.Site(1), lab: l, hub: hubInLab(t, l), registry: &imagetest.Registry{Password: "hush"}}
	s.hello, err = os.ReadFile("../../out/images/programs/hello")
	noError(t, err)
	s.hub.start()
	s.work = newWorktree(s.hub, "ann")
	mirror := fmt.Sprintf("mirrors: {registry.test: {endpoint: ['http://%s']}}\n", serveInWorld(t, l, s.registry))
	token := s.hub.atoll("fleet", "site", "add", "--servers", "0", "store-1")
	for _, n := range s.Nodes() {
		noError(t, n.Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", s.hub.url(), "--hub-token", token) }))
		noError(t, n.WriteFile("/etc/atoll/registries.yaml", []byte(mirror), 0o600))
	}
	noError(t, s.ShapeWAN(lab.Shape{To: lab.Quality{BitsPerSecond: 24e6}})) // slow enough to interrupt a layer
	s.uplink = watchLine(t, s.Site)
	s.powerOn(t, s.Nodes()...)
	s.leader(t)
	return s
}

var noError = checktest.NoError

// serveInWorld serves HTTP beyond the uplink, and returns the address.
func serveInWorld(t *testing.T, l *lab.Lab, handler http.Handler) string {
	address, err := l.World()
	noError(t, err)
	pid, err := l.WorldPID()
	noError(t, err)
	listener := listenerIn(t, pid, netip.AddrPortFrom(address, 0).String())
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // until Close
	t.Cleanup(func() { _ = server.Close() })
	return listener.Addr().String()
}

func (s *stagingSite) powerOn(t *testing.T, nodes ...*lab.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	powerOn(ctx, t, nodes...)
}

// leader waits until the hub knows three ready nodes, and returns the one that fetches from the hub.
func (s *stagingSite) leader(t *testing.T) (leader *lab.Node) {
	t.Helper()
	eventually(t, 3*time.Minute, "the hub knowing three nodes", func() error {
		out, err := s.hub.ask("kubectl", "get", "site", "store-1", "-o", "jsonpath={.status.uplink}")
		found := regexp.MustCompile(`up through (n\d); 3 of 3`).FindStringSubmatch(out)
		if found == nil {
			return fmt.Errorf("%q, %w", out, err)
		}
		_, leader, err = s.lab.Find("s1/" + found[1])
		return err
	})
	return leader
}

func (s *stagingSite) others(n *lab.Node) []*lab.Node {
	return slices.DeleteFunc(s.Nodes(), func(other *lab.Node) bool { return other.Name() == n.Name() })
}

// stagedApp is one replica on a port of every node. Its arguments are name, port, image, version and more of the pod
// spec.
const stagedApp = `apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec: {type: LoadBalancer, selector: {app: %[1]s}, ports: [{port: %[2]d, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: "%[3]s", env: [{name: VERSION, value: "%[4]s"}]}]
      %[5]s
`

// modelPod has the arguments hub, version and node.
const modelPod = `apiVersion: v1
kind: Service
metadata: {name: vision}
spec: {type: LoadBalancer, selector: {app: vision}, ports: [{port: 8104, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: vision}
spec:
  selector: {matchLabels: {app: vision}}
  template:
    metadata: {labels: {app: vision}}
    spec:
      nodeSelector: {kubernetes.io/hostname: %[3]s}
      terminationGracePeriodSeconds: 1
      volumes: [{name: model, image: {reference: "%[1]s/model:%[2]s"}}]
      containers: [{name: app, image: "%[1]s/vision:%[2]s", volumeMounts: [{name: model, mountPath: /model}]}]
`

const stagedTillPort = 8101

// releaseTill pushes a version of the till that shares nothing with the others, and returns the size of its image.
func (s *stagingSite) releaseTill(version byte, paddingBytes int) (sizeBytes int) {
	repository := fmt.Sprintf("till%d:1", version)
	s.work.pushImage(repository, "hello", slices.Concat(s.hello, imagetest.Noise(version, paddingBytes)))
	s.work.commit("a new till", map[string]string{
		"fleet.yaml": "fleet: 1\n", "till/app.yaml": "namespace: default\n",
		"till/till.yaml": fmt.Sprintf(stagedApp, "till", stagedTillPort, s.hub.address+"/"+repository, fmt.Sprint(version), ""),
	})
	s.work.push()
	return paddingBytes + int(imagetest.Build([]imagetest.Layer{{"hello": s.hello}}).LayerBytes())
}

// answers waits until a client on the LAN gets an answer from the given version.
func (s *stagingSite) answers(t *testing.T, n *lab.Node, port int, version string) {
	t.Helper()
	url := fmt.Sprintf("http://%s:%d/env?name=VERSION", n.Address(), port)
	explained := time.Now()
	eventually(t, 3*time.Minute, url, func() error {
		got, err := fetchFromLAN(t.Context(), url)
		if got == version {
			return nil
		}
		if time.Since(explained) > 45*time.Second {
			why, _ := s.hub.ask("fleet", "why", "store-1")
			status, _ := onNode(t, n, "atoll", "status")
			t.Logf("%s\n%s", why, status)
			explained = time.Now()
		}
		return fmt.Errorf("%q, want %s: %w", got, version, err)
	})
}

func prints(t *testing.T, n *lab.Node, want string, argv ...string) {
	t.Helper()
	eventually(t, 3*time.Minute, fmt.Sprintf("%q on %s printing %q", argv, n.Name(), want), func() error {
		if out, err := onNode(t, n, argv...); !strings.Contains(fmt.Sprint(out, err), want) {
			return fmt.Errorf("it prints %s, %w", out, err)
		}
		return nil
	})
}

type stagingStep struct {
	name string
	run  func(t *testing.T)
}

// runStagingSteps stops at the first failure, since each step builds on the state that the one before has left.
func runStagingSteps(t *testing.T, steps []stagingStep) {
	for _, step := range steps {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// Faults in the middle of a layer.
func TestImageTransferFaults(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := newStagingSite(t)
	const paddingBytes, interruptAt = 30e6, 20e6
	// interrupt returns the bytes beyond one copy that have crossed the uplink.
	interrupt := func(t *testing.T, version byte, fault func() (witness *lab.Node)) int {
		before := s.uplink.received()
		size := s.releaseTill(version, paddingBytes)
		eventually(t, 2*time.Minute, "the middle of the layer", func() error {
			if got := s.uplink.received() - before; got < interruptAt {
				return fmt.Errorf("%d bytes have arrived", got)
			}
			return nil
		})
		witness := fault()
		s.answers(t, witness, stagedTillPort, fmt.Sprint(version))
		const headers = 1.03 // TCP/IP and TLS take a little more
		again := int(float64(s.uplink.received()-before)/headers) - size
		t.Logf("about %d bytes were sent again", again)
		return again
	}
	runStagingSteps(t, []stagingStep{
		{"a program and an image volume that came as deltas run on a neighbour", func(t *testing.T) {
			node, weights := s.others(s.leader(t))[0], imagetest.Noise(9, 4e6)
			for _, version := range []string{"1", "2"} {
				copy(weights, version)
				s.work.pushImage("vision:"+version, "hello", slices.Concat(s.hello, []byte(version)))
				s.work.pushImage("model:"+version, "weights", weights)
				s.work.commit("a new model", map[string]string{
					"fleet.yaml": "fleet: 1\n", "vision/app.yaml": "namespace: default\n",
					"vision/pod.yaml": fmt.Sprintf(modelPod, s.hub.address, version, node.Hostname()),
				})
				before := s.uplink.received()
				s.work.push()
				url := fmt.Sprintf("http://%s:8104/read?path=/model/bin/weights", node.Address())
				eventually(t, 3*time.Minute, url, func() error {
					if got, err := fetchFromLAN(t.Context(), url); got != strings.TrimSpace(string(weights)) {
						return fmt.Errorf("%d other bytes, %w", len(got), err)
					}
					return nil
				})
				crossed := s.uplink.received() - before
				t.Logf("version %s: %d bytes over the uplink", version, crossed)
				if version == "2" && crossed > 500e3 {
					t.Error("want deltas")
				}
			}
		}},
		{"the uplink is cut", func(t *testing.T) {
			again := interrupt(t, 1, func() *lab.Node {
				noError(t, s.CutWAN())
				leader := s.leader(t)
				prints(t, leader, "staged images", "atoll", "status")
				time.Sleep(10 * time.Second) // the length of the outage
				noError(t, s.HealWAN())
				noError(t, s.ShapeWAN(lab.Shape{To: lab.Quality{BitsPerSecond: 24e6}}))
				return leader
			})
			if again > 4<<20 {
				t.Error("want at most 4 MiB")
			}
		}},
		{"the power is cut", func(t *testing.T) {
			again := interrupt(t, 2, func() *lab.Node {
				leader := s.leader(t)
				noError(t, s.lab.Kill(t.Context(), s.Nodes()...))
				s.powerOn(t, s.Nodes()...)
				s.answers(t, leader, stagedTillPort, "2")
				t.Logf("%s led before, and %s leads now", leader.Name(), s.leader(t).Name())
				return leader
			})
			if again > 4<<20 {
				t.Error("want at most 4 MiB")
			}
		}},
		{"the fetching node dies", func(t *testing.T) {
			leader := s.leader(t)
			again := interrupt(t, 3, func() *lab.Node {
				noError(t, s.lab.Kill(t.Context(), leader))
				return s.others(leader)[0]
			})
			if again > paddingBytes {
				t.Error("want at most the interrupted layer")
			}
			noError(t, s.CutWAN())
			s.powerOn(t, leader)
			prints(t, leader, "/till3:1", "atoll", "ctr", "images", "list", "-q")
		}},
	})
}

// Faults of nodes, with images from the hub, from another registry and from an archive.
func TestImageNodeFaults(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := newStagingSite(t)
	const scalePort, labelPort = 8102, 8103
	n1 := s.Node(1)
	scale := imagetest.Build([]imagetest.Layer{{"bin/app": s.hello}, {"weights": imagetest.Noise(1, 5e6)}})
	label := imagetest.Build([]imagetest.Layer{{"bin/app": s.hello, "fonts": imagetest.Noise(2, 1e6)}})
	holdsAll := func(t *testing.T, n *lab.Node) {
		t.Helper()
		for _, name := range []string{"/till1:1", "\nregistry.test/private/scale:latest", "\nlocal.test/label:1"} {
			prints(t, n, name, "atoll", "ctr", "images", "list", "-q")
		}
	}
	runStagingSteps(t, []stagingStep{
		{"every node gets every image, and the registry sends its own once", func(t *testing.T) {
			s.registry.Push("private/scale:latest", scale)
			noError(t, s.Node(2).WriteFile("/var/lib/atoll/agent/images/label.tar", label.Archive("local.test/label:1"), 0o600))
			s.work.commit("two more apps", map[string]string{
				"scale/app.yaml": "namespace: default\n", "label/app.yaml": "namespace: default\n",
				"scale/scale.yaml": fmt.Sprintf(stagedApp, "scale", scalePort, "registry.test/private/scale", "1", "imagePullSecrets: [{name: login}]"),
				"label/label.yaml": fmt.Sprintf(stagedApp, "label", labelPort, "local.test/label:1", "1", ""),
			})
			_, err := onNode(t, n1, "atoll", "kubectl", "create", "secret", "docker-registry", "login",
				"--docker-server", "registry.test", "--docker-username", "till", "--docker-password", s.registry.Password)
			noError(t, err)
			s.releaseTill(1, 1e6)
			for _, port := range []int{stagedTillPort, scalePort, labelPort} {
				s.answers(t, n1, port, "1")
			}
			for _, n := range s.Nodes() {
				holdsAll(t, n)
			}
			if sent := s.registry.Sent(); sent > scale.LayerBytes()*101/100 {
				t.Errorf("the registry sent %d bytes for an image of %d", sent, scale.LayerBytes())
			}
		}},
		{"a full disk is reported before the download", func(t *testing.T) {
			full := s.others(s.leader(t))[0]
			out, err := onNode(t, full, "stat", "-f", "-c", "%b %a %S", containerdRoot)
			noError(t, err)
			var blocks, free, blockBytes int
			_, err = fmt.Sscan(out, &blocks, &free, &blockBytes)
			noError(t, err)
			fill := (free-blocks/20)*blockBytes - 128<<20 - 10e6 // leaves 10 MB for staging
			_, err = onNode(t, full, "fallocate", "-l", strconv.Itoa(fill), "/var/filler")
			noError(t, err)
			before := s.uplink.received()
			s.releaseTill(2, 20e6)
			eventually(t, 2*time.Minute, "the hub naming the node and the bytes", func() error {
				why, _, _ := s.hub.try("fleet", "why", "store-1")
				if !regexp.MustCompile("too little disk space on node " + full.Hostname() + `: at least 4\d.\d MB`).MatchString(why) {
					return errors.New(why)
				}
				t.Log(why)
				return nil
			})
			prints(t, full, "too little disk space", "atoll", "status")
			if crossed := s.uplink.received() - before; crossed > 1e6 {
				t.Errorf("%d bytes crossed the uplink", crossed)
			}
			s.answers(t, n1, stagedTillPort, "1")
			prints(t, full, "False", "atoll", "kubectl", "get", "node", full.Hostname(), "-o", `jsonpath={.status.conditions[?(@.type=="DiskPressure")].status}`)
			_, err = onNode(t, full, "rm", "/var/filler")
			noError(t, err)
			s.answers(t, n1, stagedTillPort, "2")
		}},
		{"with the uplink cut, the app with the tag latest outlives its node", func(t *testing.T) {
			name, err := onNode(t, n1, "atoll", "kubectl", "get", "pods", "-l", "app=scale", "-o", "jsonpath={.items[0].spec.nodeName}")
			noError(t, err)
			_, host, err := s.lab.Find("s1/" + name)
			noError(t, err)
			noError(t, s.CutWAN())
			died := time.Now()
			noError(t, host.Blank(t.Context()))
			s.answers(t, s.others(host)[0], scalePort, "1")
			t.Logf("the app answered %s after its node died", time.Since(died).Round(100*time.Millisecond))

			t.Run("and a blank replacement is filled", func(t *testing.T) {
				s.powerOn(t, host)
				holdsAll(t, host)
				prints(t, host, "/till2:1", "atoll", "ctr", "images", "list", "-q")
			})
		}},
		{"a corrupt layer is replaced with the uplink cut", func(t *testing.T) {
			blob := containerdRoot + "/io.containerd.content.v1.content/blobs/sha256/" + scale.Layers[1].Digest.Encoded()
			weights := containerdRoot + "/io.containerd.snapshotter.v1.overlayfs/snapshots/*/fs/weights"
			good, err := onNode(t, n1, "sh", "-c", "sha256sum "+blob+" "+weights)
			noError(t, err)
			_, err = onNode(t, n1, "sh", "-c", "for f in "+blob+" "+weights+"; do echo rot | dd of=$f bs=1 seek=4096 conv=notrunc || exit; done")
			noError(t, err)
			noError(t, n1.Restart(t.Context())) // the next verification would otherwise be a day away
			prints(t, n1, good, "sh", "-c", "sha256sum "+blob+" "+weights)
		}},
		{"a pod made with kubectl gets a neighbour's image, and the LAN gets none", func(t *testing.T) {
			tool := imagetest.Build([]imagetest.Layer{{"bin/app": s.hello, "tool": nil}})
			noError(t, s.Node(2).WriteFile("/var/lib/atoll/agent/images/tool.tar", tool.Archive("local.test/tool:1"), 0o600))
			prints(t, s.Node(2), "local.test/tool:1", "atoll", "ctr", "images", "list", "-q")
			_, err := onNode(t, s.Node(2), "atoll", "kubectl", "run", "tool", "--image", "local.test/tool:1", "--overrides", `{"spec":{"nodeName":"n3"}}`)
			noError(t, err)
			prints(t, s.Node(2), "Running", "atoll", "kubectl", "get", "pod", "tool")
			if conn, err := net.DialTimeout("tcp", netip.AddrPortFrom(n1.Address(), 10268).String(), 2*time.Second); err == nil {
				_ = conn.Close()
				t.Error("the image port is open to the LAN")
			}
		}},
	})
}

package cni_test

import (
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/pkg/network/cni"
)

// node is node n1 with five pod addresses, 10.42.0.2 to 10.42.0.6.
type node struct {
	*testing.T
	dir       string
	subnet    netip.Prefix
	inUse     map[netip.Addr]bool
	allocator *cni.Allocator
}

func host(last int) netip.Addr { return netip.AddrFrom4([4]byte{10, 42, 0, byte(last)}) }

func (n *node) file() string { return filepath.Join(n.dir, "pod-addresses.json") }

// boot starts a new allocator without sandboxes. The API holds objects, and does not answer if there are none.
func (n *node) boot(objects ...runtime.Object) {
	factory := informers.NewSharedInformerFactory(fake.NewClientset(objects...), 0)
	inUse := map[netip.Addr]bool{} // the allocator of an earlier boot may still read its own
	n.inUse = inUse
	n.allocator = cni.NewAllocator(cni.AllocatorConfig{
		NodeName: "n1", Factory: factory, File: n.file(), AddressDir: n.dir,
		InUse: func() (map[netip.Addr]bool, error) { return maps.Clone(inUse), nil },
	}, slog.New(slog.DiscardHandler))
	if len(objects) > 0 {
		factory.Start(n.Context().Done())
	}
}

func (n *node) want(uid string, last int) {
	n.Helper()
	if got, err := n.allocator.Assign(n.Context(), uid, n.subnet); err != nil || got != host(last) {
		n.Fatalf("%s got %v, %v; want %v", uid, got, err, host(last))
	}
}

func (n *node) refuses(uid, reason string) {
	n.Helper()
	if got, err := n.allocator.Assign(n.Context(), uid, n.subnet); err == nil || !strings.Contains(err.Error(), reason) {
		n.Fatalf("%s got %v, %v; want an error with %q", uid, got, err, reason)
	}
}

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

// pod is on n1. Its status has no address if last is 0.
func pod(uid string, last int, changes ...func(*corev1.Pod)) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: uid, UID: types.UID(uid)}, Spec: corev1.PodSpec{NodeName: "n1"}}
	if last > 0 {
		p.Status.PodIP = host(last).String()
	}
	for _, change := range changes {
		change(p)
	}
	return p
}

func finished(p *corev1.Pod)  { p.Status.Phase = corev1.PodSucceeded }
func otherNode(p *corev1.Pod) { p.Spec.NodeName = "n2" }
func mirror(p *corev1.Pod) {
	p.Annotations = map[string]string{corev1.MirrorPodAnnotationKey: "hash"}
}

func slice(uid string, last int) *discoveryv1.EndpointSlice {
	e := discoveryv1.Endpoint{Addresses: []string{host(last).String()}}
	if uid != "" {
		e.TargetRef = &corev1.ObjectReference{Kind: "Pod", UID: types.UID(uid)}
	}
	return &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(uid, last)}, Endpoints: []discoveryv1.Endpoint{e}}
}

func TestAllocator(t *testing.T) {
	for name, run := range map[string]func(*node){
		"a pod keeps its address across a reboot although the API stores none": func(n *node) {
			n.boot(pod("a", 0), pod("b", 0))
			n.want("a", 2)
			n.want("b", 3)
			n.boot(pod("a", 0), pod("b", 0))
			n.want("b", 3)
			n.want("a", 2)
		},
		"pods of an older version are adopted before any pod starts": func(n *node) {
			n.boot(pod("a", 5))
			first := n.allocator
			go func() { _ = first.Run(n.Context(), func() {}) }()
			time.Sleep(time.Second)
			n.boot(pod("a", 0))
			n.want("a", 5)
		},
		"the API wins over a file from before a rollback": func(n *node) {
			n.boot(pod("a", 0))
			n.want("a", 2)
			n.boot(pod("a", 4), pod("b", 2))
			n.want("a", 4)
			n.want("b", 2)
		},
		"a damaged or newer file is rebuilt": func(n *node) {
			for _, text := range []string{"", "\x00\x00", "{}", `{"format":2,"pods":7}`, `{"pods":{"a":"10.42.0.3","b":"10.42.0.3"}}`} {
				n.must(os.WriteFile(n.file(), []byte(text), 0o600))
				n.boot(pod("a", 2), pod("b", 0))
				n.want("b", 3)
				n.want("a", 2)
			}
		},
		"the first format stays readable": func(n *node) {
			n.must(os.WriteFile(n.file(), []byte(`{"format":1,"last":"10.42.0.4","pods":{"a":"10.42.0.3"}}`), 0o600))
			n.boot(pod("a", 0), pod("b", 0))
			n.want("a", 3)
			n.want("b", 5)
		},
		"pods start although the file cannot be written": func(n *node) {
			n.must(os.MkdirAll(filepath.Join(n.file(), "in-the-way"), 0o700))
			n.boot(pod("a", 4), pod("b", 0))
			n.want("a", 4)
			n.want("b", 2)
			if len(n.allocator.Problems()) != 1 {
				n.Error("the failure is not reported")
			}
			n.must(os.RemoveAll(n.file()))
			n.want("b", 2)
			if problems := n.allocator.Problems(); len(problems) != 0 {
				n.Error(problems)
			}
		},
		"addresses in a status, a slice or a sandbox are not assigned": func(n *node) {
			n.boot(pod("a", 2), pod("far", 3, otherNode), slice("deleted", 4))
			n.inUse[host(5)] = true
			n.want("new", 6)
			n.refuses("newer", "no pod address is free")
		},
		"an address stored for two pods goes to neither": func(n *node) {
			n.boot(pod("a", 2), pod("b", 2))
			n.want("a", 3)
			n.want("b", 4)
		},
		"a pod whose address another sandbox holds gets a new one": func(n *node) {
			n.boot(pod("a", 2))
			n.inUse[host(2)] = true
			n.want("a", 3)
		},
		"a slice that names no pod does not displace the owner": func(n *node) {
			n.boot(pod("a", 4), slice("", 4))
			n.want("a", 4)
		},
		"the addresses of finished pods are used last": func(n *node) {
			n.boot(pod("j1", 2, finished), pod("j2", 3, finished), pod("a", 4), pod("b", 5))
			n.want("c", 6)
			n.want("d", 2)
			n.want("e", 3)
		},
		"deleted pods release their addresses in turn": func(n *node) {
			n.boot(pod("a", 2))
			for i := range 20 {
				n.want(fmt.Sprint("job", i), 3+i%4)
				time.Sleep(time.Minute)
			}
		},
		"a pod that the informer has not seen keeps its reservation": func(n *node) {
			n.boot(pod("a", 2))
			n.want("early", 3)
			n.want("next", 4)
			n.want("early", 3)
		},
		"a static pod keeps its address, also without the API": func(n *node) {
			n.boot(pod("mirror", 5, mirror), slice("mirror", 5))
			n.want("hash", 5)
			n.boot()
			n.want("hash", 5)
			n.refuses("other", "needs the Kubernetes API")
		},
		"a changed pod range gives new addresses": func(n *node) {
			n.boot(pod("a", 2))
			n.want("a", 2)
			n.subnet = netip.MustParsePrefix("10.42.0.8/29")
			n.want("a", 10)
		},
		"a stale record of host-local is removed": func(n *node) {
			record := filepath.Join(n.dir, "atoll", "10.42.0.2")
			n.must(os.MkdirAll(filepath.Dir(record), 0o700))
			n.must(os.WriteFile(record, []byte("sandbox"), 0o600))
			n.boot(pod("a", 2))
			n.want("a", 2)
			if _, err := os.Stat(record); err == nil {
				n.Error("host-local would refuse the address")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				run(&node{T: t, dir: t.TempDir(), subnet: netip.MustParsePrefix("10.42.0.0/29")})
			})
		})
	}
}

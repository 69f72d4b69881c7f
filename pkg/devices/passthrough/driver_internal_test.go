package passthrough

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	oci "github.com/opencontainers/runtime-spec/specs-go"
	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"
	"tags.cncf.io/container-device-interface/pkg/cdi"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
)

func (h host) driver() *Driver {
	d := NewDriver(DriverConfig{
		Node: "n1", Root: h.root, StateFile: filepath.Join(h.root, "devices.json"), Log: slog.New(slog.DiscardHandler),
		Classes: func() []settings.DeviceClass { return []settings.DeviceClass{usbClass("scanner", "0403:6001", "")} },
		Client:  fake.NewClientset(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}),
	})
	d.state = emptyState()
	return d
}

// createContainer applies the CDI file with the library that containerd uses.
func (h host) createContainer() (*oci.Spec, error) {
	cache := checktest.Must(cdi.NewCache(cdi.WithSpecDirs(filepath.Join(h.root, "var/run/cdi")), cdi.WithAutoRefresh(false)))
	spec := &oci.Spec{Process: &oci.Process{}}
	_, err := cache.InjectDevices(spec, cdiKind+"=scanner-0")
	return spec, err
}

func claimOn(name, pool, slot string) *resourceapi.ResourceClaim {
	c := &resourceapi.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name)}}
	c.Spec.Devices.Requests = []resourceapi.DeviceRequest{{Name: "r", Exactly: &resourceapi.ExactDeviceRequest{DeviceClassName: "scanner"}}}
	if pool != "" {
		c.Status.Allocation = &resourceapi.AllocationResult{}
		c.Status.Allocation.Devices.Results = []resourceapi.DeviceRequestAllocationResult{{Request: "r", Driver: driverName, Pool: pool, Device: slot}}
	}
	return c
}

func TestContainerGetsStablePaths(t *testing.T) {
	h := newHost(t)
	twoPorts := ftdi("A1", 4)
	twoPorts.children["1.1/ttyUSB5/tty/ttyUSB5"] = uevent(188, 5, "ttyUSB5")
	h.plug("1-2", 5, twoPorts)
	d := h.driver()
	d.refresh()
	spec := checktest.Must(h.createContainer())
	var got []string
	for i, n := range spec.Linux.Devices {
		got = append(got, fmt.Sprintf("%s %s %d:%d", n.Path, n.Type, n.Major, n.Minor))
		if access := spec.Linux.Resources.Devices[i].Access; *n.FileMode != 0o666 || access != "rw" {
			t.Errorf("%s has mode %v and access %s", n.Path, n.FileMode, access)
		}
	}
	wantEqual(t, strings.Join(got, ", "), "/dev/atoll/scanner/usb c 189:4, /dev/bus/usb/001/005 c 189:4, "+
		"/dev/atoll/scanner/tty c 188:4, /dev/ttyUSB4 c 188:4, /dev/atoll/scanner/tty1 c 188:5, /dev/ttyUSB5 c 188:5")

	h.unplug("1-2")
	d.refresh()
	if _, err := h.createContainer(); err == nil {
		t.Error("a container starts without its device")
	}
}

func TestStaleContainers(t *testing.T) {
	rawOnly := gadget{model: "0403:6001", serial: "A1"}
	for name, row := range map[string]struct {
		before, after gadget
		port          string
		number        int
		want          string
	}{
		"unchanged":                  {ftdi("A1", 0), ftdi("A1", 0), "1-2", 5, ""},
		"replugged between scans":    {ftdi("A1", 0), ftdi("A1", 0), "1-2", 6, "scanner-0"},
		"another port":               {ftdi("A1", 0), ftdi("A1", 0), "1-3", 5, "scanner-0"},
		"gone":                       {ftdi("A1", 0), gadget{model: "1111:2222"}, "1-2", 5, "scanner-0"},
		"the driver binds late":      {rawOnly, ftdi("A1", 0), "1-2", 5, "scanner-0"},
		"libusb detaches the driver": {ftdi("A1", 0), rawOnly, "1-2", 5, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			d := h.driver()
			h.plug("1-2", 5, row.before)
			d.refresh()
			status := checktest.Must(json.Marshal(struct {
				Config      *cri.ContainerConfig `json:"config"`
				RuntimeSpec *oci.Spec            `json:"runtimeSpec"`
			}{
				&cri.ContainerConfig{CDIDevices: []*cri.CDIDevice{{Name: "nvidia.com/gpu=0"}, {Name: cdiKind + "=scanner-0"}}},
				checktest.Must(h.createContainer()),
			}))
			var info containerInfo
			checktest.NoError(t, json.Unmarshal(status, &info))
			h.unplug("1-2")
			h.plug(row.port, row.number, row.after)
			d.refresh()
			wantEqual(t, info.staleSlot(d.devices), row.want)
		})
	}
}

func TestFailedScanUnplugsNothing(t *testing.T) {
	h := newHost(t)
	h.plug("1-2", 5, ftdi("A1", 0))
	d := h.driver()
	d.refresh()
	h.write("sys/bus/usb/devices/1-1/idVendor/unreadable", "")
	if d.refresh() || len(d.devices) != 1 || len(d.Problems()) != 1 {
		t.Errorf("devices %v, problems %v", d.devices, d.Problems())
	}
}

func TestOnlyReplaceablePodsAreDeleted(t *testing.T) {
	d := newHost(t).driver()
	pods := d.cfg.Client.CoreV1().Pods("shop")
	var claims []claim
	for _, name := range []string{"bare", "missing", "recreated", "stale", "well"} {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name)}}
		c := claim{Namespace: "shop", Slots: []string{"gone"}, Pod: name, PodUID: pod.UID}
		pod.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Controller: new(name != "bare")}}
		switch name {
		case "recreated":
			pod.UID = "newer"
		case "stale", "well":
			c.Slots = []string{"present"}
		}
		claims = append(claims, c)
		checktest.Must(pods.Create(t.Context(), pod, metav1.CreateOptions{}))
	}
	d.replacePods(t.Context(), claims, map[string]device{"present": {}}, map[types.UID]bool{"stale": true})
	var left []string
	for _, pod := range checktest.Must(pods.List(t.Context(), metav1.ListOptions{})).Items {
		left = append(left, pod.Name)
	}
	wantEqual(t, strings.Join(left, " "), "bare recreated well")
}

func TestDriverListensOnlyWhileNeeded(t *testing.T) {
	h := newHost(t)
	h.plug("1-2", 5, ftdi("A1", 0))
	d := h.driver()
	d.cfg.KubeletDir = checktest.Must(os.MkdirTemp("", "k")) // a socket's path is short
	t.Cleanup(func() { checktest.NoError(t, os.RemoveAll(d.cfg.KubeletDir)) })
	var configured atomic.Bool
	classes := d.cfg.Classes()
	d.cfg.Classes = func() []settings.DeviceClass {
		if configured.Load() {
			return classes
		}
		return nil
	}
	start := func() (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		ready, ended := make(chan struct{}), make(chan error)
		go func() { ended <- d.Run(ctx, func() { close(ready) }) }()
		<-ready
		stop = sync.OnceFunc(func() { cancel(); checktest.NoError(t, <-ended) })
		t.Cleanup(stop)
		return stop
	}
	listens := func() bool { return len(checktest.Must(filepath.Glob(d.cfg.KubeletDir+"/plugins_registry/*"))) > 0 }

	stop := start()
	if entries := checktest.Must(os.ReadDir(d.cfg.KubeletDir)); len(entries) > 0 {
		t.Fatalf("without a class, the driver has made %v", entries)
	}
	configured.Store(true)
	checktest.Eventually(t, "the ResourceSlice", func() bool {
		list := checktest.Must(d.cfg.Client.ResourceV1().ResourceSlices().List(t.Context(), metav1.ListOptions{}))
		return len(list.Items) == 1 && list.Items[0].Spec.Devices[0].Name == "scanner-0"
	})
	results := checktest.Must(plugin{Driver: d}.PrepareResourceClaims(t.Context(), []*resourceapi.ResourceClaim{claimOn("c", "n1", "scanner-0")}))
	wantEqual(t, results["c"].Devices[0].CDIDeviceIDs[0], "atoll.dev/device=scanner-0")

	stop()
	configured.Store(false)
	start()
	if !listens() {
		t.Fatal("after a restart, the kubelet cannot release its claim")
	}
	if got := errors.Join(d.Problems()...); got == nil || !strings.Contains(got.Error(), "scanner-0 (USB 0403:6001 in port 1-2) of claim shop/c is missing") {
		t.Errorf("problems: %v", got)
	}
	checktest.Must(plugin{Driver: d}.UnprepareResourceClaims(t.Context(), []kubeletplugin.NamespacedObject{{UID: "c"}}))
	checktest.Eventually(t, "the end of the driver", func() bool { return !listens() })
	if problems := d.Problems(); len(problems) > 0 {
		t.Errorf("problems without a class: %v", problems)
	}
}

package cni

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	coreinformers "k8s.io/client-go/informers/core/v1"
	discoveryinformers "k8s.io/client-go/informers/discovery/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// syncWait is how long a pod waits for the informers. The plugin waits longer.
	syncWait = 10 * time.Second
	// newPodGrace protects the reservation of a pod that the kubelet saw before the informer did.
	newPodGrace = 30 * time.Second
	// reconcileEvery is how often the file is compared with the API while no pod starts.
	reconcileEvery = time.Minute
)

// AllocatorConfig is what an Allocator needs from the node.
type AllocatorConfig struct {
	NodeName   string
	Factory    informers.SharedInformerFactory // for pods and the stored EndpointSlices; the caller starts it
	File       string                          // the reservations; survives a reboot
	AddressDir string                          // as in Config
	// InUse lists the addresses of running sandboxes. Nil means the function InUse.
	InUse func() (map[netip.Addr]bool, error)
}

// Allocator assigns pod addresses. A pod keeps its address for as long as it exists, and gets none that the API stores
// for another pod.
type Allocator struct {
	cfg    AllocatorConfig
	log    *slog.Logger
	pods   coreinformers.PodInformer
	slices discoveryinformers.EndpointSliceInformer
	synced []cache.InformerSynced

	mu       sync.Mutex
	reserved reservations         // Pods is nil until the file was read
	assigned map[string]time.Time // within newPodGrace
	unsaved  error
}

// NewAllocator returns the component. It is ready at once.
func NewAllocator(cfg AllocatorConfig, log *slog.Logger) *Allocator {
	if cfg.InUse == nil {
		cfg.InUse = InUse
	}
	pods, slices := cfg.Factory.Core().V1().Pods(), cfg.Factory.Discovery().V1().EndpointSlices()
	return &Allocator{
		cfg: cfg, log: log.With("component", "pod-addresses"), pods: pods, slices: slices,
		synced:   []cache.InformerSynced{pods.Informer().HasSynced, slices.Informer().HasSynced},
		assigned: map[string]time.Time{},
	}
}

// Name implements run.Component.
func (*Allocator) Name() string { return "pod-addresses" }

// Run records the addresses of pods that were started without a reservation, and retries a failed write.
func (a *Allocator) Run(ctx context.Context, ready func()) error {
	ready()
	if !cache.WaitForCacheSync(ctx.Done(), a.synced...) {
		return nil
	}
	for range loop.NowAndEvery(ctx, reconcileEvery) {
		if err := a.update(true, nil); err != nil {
			a.log.Debug("reservations not reconciled", "err", err)
		}
	}
	return nil
}

// Assign returns the address for a new sandbox of the pod with the kubelet's UID.
func (a *Allocator) Assign(ctx context.Context, uid string, subnet netip.Prefix) (addr netip.Addr, err error) {
	if uid == "" || !subnet.Addr().Is4() || subnet.Bits() < 8 {
		return netip.Addr{}, fmt.Errorf("want a pod UID and an IPv4 range of at most /8, got %q and %v", uid, subnet)
	}
	ctx, cancel := context.WithTimeout(ctx, syncWait)
	defer cancel()
	synced := cache.WaitForCacheSync(ctx.Done(), a.synced...)
	err = a.update(synced, func(c claims, inUse map[netip.Addr]bool) error {
		// Only static pods start without the API. Any address but their own may be stored for another pod.
		if own := a.reserved.Pods[uid]; !synced && (!subnet.Contains(own) || inUse[own]) {
			return errors.New("a new pod address needs the Kubernetes API, which has not answered yet")
		}
		if addr, err = a.reserved.assign(uid, subnet, c, inUse); err != nil {
			return err
		}
		a.assigned[uid] = time.Now()
		// No sandbox has the address, so a record is left from an interrupted teardown. host-local would refuse.
		err := os.Remove(filepath.Join(a.cfg.AddressDir, networkName, addr.String()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the stale record of %s: %w", addr, err)
		}
		return nil
	})
	return addr, err
}

// update reconciles the reservations with the API if the informers are synced, calls change, and saves the result.
func (a *Allocator) update(synced bool, change func(claims, map[netip.Addr]bool) error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.reserved.Pods == nil {
		a.reserved = a.load()
	}
	inUse, err := a.cfg.InUse()
	if err != nil {
		return err
	}
	var c claims
	if synced {
		pods, _ := a.pods.Lister().List(labels.Everything()) // listers do not fail
		slices, _ := a.slices.Lister().List(labels.Everything())
		c = storedClaims(a.cfg.NodeName, pods, slices)
		maps.DeleteFunc(a.assigned, func(_ string, at time.Time) bool { return time.Since(at) > newPodGrace })
		a.reserved.adopt(c)
		a.reserved.release(c, func(uid string, addr netip.Addr) bool { return inUse[addr] || !a.assigned[uid].IsZero() })
	}
	if change != nil {
		if err := change(c, inUse); err != nil {
			return err
		}
	}
	a.save()
	return nil
}

// load never fails: without the file, pods get the addresses that the API stores. A file of a newer format is replaced
// too, because it would be out of date by the time a newer version read it again.
func (a *Allocator) load() reservations {
	data, err := os.ReadFile(a.cfg.File)
	if err == nil {
		var r reservations
		if r, err = parseReservations(data); err == nil {
			return r
		}
	}
	if !errors.Is(err, fs.ErrNotExist) {
		a.log.Warn("pod address reservations are unreadable and are rebuilt from the API", "file", a.cfg.File, "err", err)
	}
	return noReservations()
}

// save only records a failure: a full disk must not keep pods from starting.
func (a *Allocator) save() {
	data, err := reservationsFormat.Marshal(a.reserved)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(a.cfg.File), 0o755)
	}
	if err == nil {
		_, err = atomicfile.WriteIfChanged(a.cfg.File, append(data, '\n'), 0o600)
	}
	if err != nil && a.unsaved == nil {
		a.log.Warn("pod address reservations not saved", "err", err)
	}
	a.unsaved = err
}

// Problems reports reservations that are only in memory.
func (a *Allocator) Problems() []error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unsaved == nil {
		return nil
	}
	err := fmt.Errorf("new pods may get other IP addresses after a reboot: %w", a.unsaved)
	return []error{remedy.Wrap(err, "free space on the disk of %s; saving is retried every minute", a.cfg.File)}
}

// InUse returns the addresses of this node's sandboxes. The ptp plugin adds a host route for each, which the kernel
// removes with the sandbox's interface. Other host routes are included; they are outside the pod range.
func InUse() (map[netip.Addr]bool, error) {
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	for try := 0; try < 5 && errors.Is(err, netlink.ErrDumpInterrupted); try++ { // other pods are starting
		routes, err = netlink.RouteList(nil, netlink.FAMILY_V4)
	}
	if err != nil {
		return nil, fmt.Errorf("list the routes to pods: %w", err)
	}
	inUse := map[netip.Addr]bool{}
	for _, r := range routes {
		if r.Dst == nil || r.Gw != nil || r.Protocol == unix.RTPROT_KERNEL { // the kernel adds the route to the node's probe
			continue
		}
		if ones, bits := r.Dst.Mask.Size(); ones == bits {
			addr, _ := netip.AddrFromSlice(r.Dst.IP)
			inUse[addr.Unmap()] = true
		}
	}
	return inUse, nil
}

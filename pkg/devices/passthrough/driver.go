package passthrough

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	scanInterval = time.Second
	// resyncInterval repeats work that failed or lost a race. A resync that finds nothing to do writes nothing.
	resyncInterval = 10 * time.Second
)

// DriverConfig is what a Driver needs from its node.
type DriverConfig struct {
	Node          string
	Root          string // of the host's file system
	KubeletDir    string
	StateFile     string
	RuntimeSocket string
	Classes       func() []settings.DeviceClass
	// Client has the kubelet's identity, which may change this node's ResourceSlices and pods and no others.
	Client kubernetes.Interface
	Log    *slog.Logger
}

// Driver is the DRA driver of one node, and a run.Component.
type Driver struct {
	cfg DriverConfig

	mu       sync.Mutex
	state    state
	readOnly bool              // the state file is of a newer version
	devices  map[string]device // by slot; replaced and never modified; nil until the CDI file is written
	problems []error           // of the last scan
	saveErr  error
	stopErr  error
}

// NewDriver returns a Driver that does nothing until Run.
func NewDriver(cfg DriverConfig) *Driver {
	cfg.Log = cfg.Log.With("component", "device-driver")
	return &Driver{cfg: cfg}
}

// Name implements run.Component.
func (*Driver) Name() string { return "device-driver" }

// Run is ready once the kubelet can find the driver. A kubelet that starts earlier fails to prepare its pods, and takes
// over a minute to try again.
func (d *Driver) Run(ctx context.Context, ready func()) error {
	loaded, err := loadState(d.cfg.StateFile)
	if err != nil {
		d.cfg.Log.Warn("devices are assigned anew", "err", err)
	}
	d.mu.Lock()
	d.state, d.readOnly, d.devices = loaded, errors.Is(err, versioned.ErrNewer), nil
	d.mu.Unlock()
	ready = sync.OnceFunc(ready)
	defer ready() // a failure must not keep the kubelet from starting
	for range loop.NowAndEvery(ctx, scanInterval) {
		if !d.needed() {
			ready()
		} else if err := d.serve(ctx, ready); err != nil {
			return err
		}
	}
	return nil
}

// needed stays true after the last class is removed, because a pod cannot end until the driver has released its claim.
func (d *Driver) needed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.cfg.Classes()) > 0 || len(d.state.Claims) > 0
}

// serve runs the driver until ctx ends or the driver is no longer needed.
func (d *Driver) serve(ctx context.Context, ready func()) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d.refresh()
	failed := make(chan error, 1)
	helper, err := d.listen(ctx, failed)
	if err != nil {
		return fmt.Errorf("offer devices to the kubelet: %w", err)
	}
	defer helper.Stop()
	ready()

	// Scans must not wait for the API or for a container to stop.
	publish, inspect := make(chan struct{}, 1), make(chan struct{}, 1)
	workers.Go(func() { d.publish(ctx, publish) })
	workers.Go(func() { d.watchContainers(ctx, inspect) })
	for range loop.Every(ctx, scanInterval) {
		if len(failed) > 0 {
			return <-failed
		}
		needed := d.needed()
		if d.refresh() {
			loop.Wake(publish)
			loop.Wake(inspect)
		}
		if !needed {
			break
		}
	}
	return nil
}

func (d *Driver) listen(ctx context.Context, failed chan<- error) (*kubeletplugin.Helper, error) {
	registry, own := filepath.Join(d.cfg.KubeletDir, "plugins_registry"), filepath.Join(d.cfg.KubeletDir, "plugins", driverName)
	if err := errors.Join(os.MkdirAll(registry, 0o750), os.MkdirAll(own, 0o750)); err != nil {
		return nil, err
	}
	return kubeletplugin.Start(ctx, plugin{d, failed}, kubeletplugin.HealthService(false),
		kubeletplugin.DriverName(driverName), kubeletplugin.KubeClient(d.cfg.Client), kubeletplugin.NodeName(d.cfg.Node),
		kubeletplugin.RegistrarDirectoryPath(registry), kubeletplugin.PluginDataDirectoryPath(own))
}

// refresh scans, updates the CDI file, and reports whether the devices have changed.
func (d *Driver) refresh() (changed bool) {
	found, refused, err := scan(d.cfg.Root, d.cfg.Node, d.cfg.Classes())
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.problems = refused; err != nil {
		d.problems = append(d.problems, remedy.Wrap(err, "check the kernel's log with `dmesg`"))
		return false
	}
	devices := d.state.assign(found)
	changed = !reflect.DeepEqual(devices, d.devices)
	if changed || d.saveErr != nil {
		d.save()
	}
	if !changed {
		return false
	}
	if err := writeCDI(filepath.Join(d.cfg.Root, cdiFile), devices); err != nil {
		err = fmt.Errorf("tell containerd about devices: %w", err)
		d.problems = append(d.problems, remedy.Wrap(err, "check that /var/run is writable and not full"))
		return false
	}
	for slot, now := range devices {
		if before := d.devices[slot]; before.port != now.port || before.plug != now.plug {
			d.cfg.Log.Info("device found", "device", slot, "at", now.port)
		}
	}
	for slot, before := range d.devices {
		if _, present := devices[slot]; !present {
			d.cfg.Log.Warn("device gone", "device", slot, "at", before.port)
		}
	}
	d.devices = devices
	return true
}

// save needs the lock. A full disk is reported, and does not keep a pod from its device.
func (d *Driver) save() {
	if !d.readOnly {
		d.saveErr = remedy.Wrap(d.state.save(d.cfg.StateFile), "check that the file system is writable and not full")
	}
}

// snapshot returns the devices by slot, and the prepared claims.
func (d *Driver) snapshot() (map[string]device, []claim) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.devices, slices.Collect(maps.Values(d.state.Claims))
}

// Problems lists refused devices, and the missing devices of this node's pods. It needs no API.
func (d *Driver) Problems() []error {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := slices.Clone(d.problems)
	for _, uid := range slices.Sorted(maps.Keys(d.state.Claims)) {
		c := d.state.Claims[uid]
		for _, name := range c.Slots {
			if _, present := d.devices[name]; present {
				continue
			}
			if last := d.state.Slots[name].Port; last != "" {
				name += " (" + last + ")"
			}
			err := fmt.Errorf("device %s of claim %s/%s is missing", name, c.Namespace, c.Name)
			all = append(all, remedy.Wrap(err, "plug the device into this node again, or check its class in the SiteSettings"))
		}
	}
	return slices.DeleteFunc(append(all, d.saveErr, d.stopErr), func(err error) bool { return err == nil })
}

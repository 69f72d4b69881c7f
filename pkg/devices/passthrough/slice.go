package passthrough

import (
	"context"
	"maps"
	"slices"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/atollhq/atoll/internal/loop"
)

// publish keeps the node's ResourceSlice equal to the devices until ctx ends.
func (d *Driver) publish(ctx context.Context, changed <-chan struct{}) {
	current := func() *resourceslice.DriverResources {
		devices, _ := d.snapshot()
		return resources(d.cfg.Node, devices)
	}
	controller, err := resourceslice.StartController(ctx, resourceslice.Options{
		DriverName: driverName, KubeClient: d.cfg.Client, Resources: current(),
		Owner: &resourceslice.Owner{APIVersion: "v1", Kind: "Node", Name: d.cfg.Node},
		// The kubelet deletes the slice at each start. With the defaults, no pod would get a device for up to a minute.
		SyncDelay: new(time.Second), MutationCacheTTL: new(5 * time.Second),
		ErrorHandler: func(_ context.Context, err error, _ string) { d.cfg.Log.Debug("devices not published yet", "err", err) },
	})
	if err != nil {
		return // StartController waits for the API, and fails only when ctx ends
	}
	defer controller.Stop()
	// The resync cuts short the controller's backoff, which grows to many minutes without quorum.
	for loop.WaitUntil(ctx, changed, time.After(resyncInterval)) {
		controller.Update(current())
	}
}

// resources has no pool for a node without devices, so that such a node stores nothing.
func resources(node string, devices map[string]device) *resourceslice.DriverResources {
	if len(devices) == 0 {
		return &resourceslice.DriverResources{}
	}
	var slice resourceslice.Slice
	for _, slot := range slices.Sorted(maps.Keys(devices)) {
		d := devices[slot]
		port := d.port[:min(len(d.port), resourceapi.DeviceAttributeMaxValueLength)]
		published := resourceapi.Device{Name: slot, Attributes: map[resourceapi.QualifiedName]resourceapi.DeviceAttribute{
			classAttribute: {StringValue: &d.class}, "port": {StringValue: &port},
		}}
		if d.shared {
			published.AllowMultipleAllocations = new(true)
		}
		slice.Devices = append(slice.Devices, published)
	}
	return &resourceslice.DriverResources{Pools: map[string]resourceslice.Pool{node: {Slices: []resourceslice.Slice{slice}}}}
}

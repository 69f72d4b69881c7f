package passthrough

import (
	"context"
	"fmt"

	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"
)

// plugin answers the kubelet.
type plugin struct {
	*Driver
	failed chan<- error
}

// PrepareResourceClaims succeeds for a missing device too, as when USB is slow after a boot. The kubelet repeats a
// failed preparation after more than a minute, but a failed creation of a container after ten seconds.
func (p plugin) PrepareResourceClaims(
	_ context.Context, claims []*resourceapi.ResourceClaim,
) (map[types.UID]kubeletplugin.PrepareResult, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	results := map[types.UID]kubeletplugin.PrepareResult{}
	for _, c := range claims {
		record := claim{Namespace: c.Namespace, Name: c.Name}
		if owner := metav1.GetControllerOf(c); owner != nil && owner.Kind == "Pod" {
			record.Pod, record.PodUID = owner.Name, owner.UID
		}
		var devices []kubeletplugin.Device
		for _, r := range allocated(c) {
			record.Slots = append(record.Slots, r.Device)
			devices = append(devices, kubeletplugin.Device{
				Requests: []string{r.Request}, PoolName: r.Pool, DeviceName: r.Device, ShareID: r.ShareID,
				CDIDeviceIDs: []string{cdiKind + "=" + r.Device},
			})
		}
		p.state.Claims[c.UID], results[c.UID] = record, kubeletplugin.PrepareResult{Devices: devices}
	}
	p.save()
	return results, nil
}

// UnprepareResourceClaims implements kubeletplugin.DRAPlugin.
func (p plugin) UnprepareResourceClaims(_ context.Context, claims []kubeletplugin.NamespacedObject) (map[types.UID]error, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	results := map[types.UID]error{}
	for _, c := range claims {
		delete(p.state.Claims, c.UID)
		results[c.UID] = nil
	}
	p.save()
	return results, nil
}

// HandleError restarts the driver when one of its gRPC servers has ended.
func (p plugin) HandleError(_ context.Context, err error, what string) {
	select {
	case p.failed <- fmt.Errorf("%s: %w", what, err):
	default:
	}
}

// allocated returns the devices of this driver that the scheduler has allocated to a claim.
func allocated(c *resourceapi.ResourceClaim) (results []resourceapi.DeviceRequestAllocationResult) {
	if c.Status.Allocation == nil {
		return nil
	}
	for _, r := range c.Status.Allocation.Devices.Results {
		if r.Driver == driverName {
			results = append(results, r)
		}
	}
	return results
}

// WatchHealthStatus implements kubeletplugin.DRAPlugin. The driver does not offer the health service.
func (plugin) WatchHealthStatus(context.Context, chan<- kubeletplugin.DeviceHealthReport) error {
	return kubeletplugin.ErrHealthNotSupported
}

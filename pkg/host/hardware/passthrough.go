package hardware

import (
	"context"
	"path/filepath"

	coreinformers "k8s.io/client-go/informers/core/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/devices/passthrough"
	"github.com/atollhq/atoll/pkg/kube/election"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/status"
)

func (c Config) deviceClasses() []settings.DeviceClass {
	return c.Settings().Accepted.Spec.DeviceClasses
}

// AddDeviceDriver adds the driver that hands devices to pods. The kubelet must wait for the returned handle. The driver
// waits for configured, because it would take missing settings for unplugged devices.
func AddDeviceDriver(g *run.Group, cfg Config, configured *run.Handle) *run.Handle {
	driver := passthrough.NewDriver(passthrough.DriverConfig{
		Node: cfg.Node, Root: "/", KubeletDir: layout.KubeletDir, StateFile: filepath.Join(cfg.DataDir, "agent", "devices.json"),
		RuntimeSocket: layout.ContainerdSocket, Classes: cfg.deviceClasses, Client: cfg.Client, Log: cfg.Log,
	})
	cfg.Health.Register(status.Degraded, driver.Problems)
	return g.Add(driver, run.Needs(configured), run.Restartable())
}

// DeviceClassController returns the component that keeps the DeviceClasses, on the leader or, if follow has no Leads,
// on every server. It uses Settings, Client, Health and Log of cfg, and must be made before the informers start.
func DeviceClassController(cfg Config, core coreinformers.Interface, follow election.FollowConfig) run.Component {
	c := &passthrough.Controller{
		Classes: cfg.deviceClasses, Client: cfg.Client, Pods: core.Pods().Lister(), Nodes: core.Nodes().Lister(), Log: cfg.Log,
	}
	cfg.Health.Register(status.Degraded, c.Problems)
	if follow.Name = "device-class-controller"; follow.Leads != nil {
		return election.Follow(follow, c.Run, cfg.Log)
	}
	return run.Func(follow.Name, func(ctx context.Context, ready func()) error { ready(); return c.Run(ctx) })
}

// Package hardware runs the monitors of a node's disks, watchdog and UPS, and publishes their faults on the Node, from
// where the faults reach the site's verdict and the hub.
package hardware

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	informers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/devices/ups"
	"github.com/atollhq/atoll/pkg/host/diskhealth"
	"github.com/atollhq/atoll/pkg/host/machine"
	"github.com/atollhq/atoll/pkg/host/watchdog"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/health"
)

const (
	scanInterval    = 30 * time.Second
	publishInterval = 5 * time.Second
)

// Config is what the monitors need from the node.
type Config struct {
	Node, DataDir string
	VolumeDirs    []string
	UPS           *ups.Monitor
	Settings      func() settings.Document
	Nodes         informers.NodeInformer
	Client        kubernetes.Interface
	Health        *health.Registry
	Log           *slog.Logger
}

type monitors struct {
	Config
	disks atomic.Pointer[diskhealth.Report] // nil before the first scan
}

// Add adds the components, which wait for nothing. Add must be called before the informers start.
func Add(g *run.Group, cfg Config) {
	m := &monitors{Config: cfg}
	cfg.Nodes.Informer()
	add := func(name string, work func(context.Context)) {
		g.Add(run.Func(name, func(ctx context.Context, ready func()) error { ready(); work(ctx); return nil }), run.Restartable())
	}
	// Never Failing, which would roll an upgrade back.
	cfg.Health.Register(status.Degraded, cfg.UPS.Problems, func() []error { return m.lastScan().Faults })
	cfg.Health.Register(status.Note, func() []error { return m.lastScan().Unread })
	add("ups", m.followUPS)
	add("disk-health", m.scanDisks)
	add("hardware-faults", m.publishFaults)
	if machine.SystemdRuns() {
		w := watchdog.Watchdog{
			Class: "/sys/class/watchdog", Running: filepath.Join(cfg.DataDir, "agent", "running"), LastStop: filepath.Join(layout.RunDir, "last-stop"),
		}
		cfg.Health.Register(status.Note, func() []error { return w.Notes(uptime()) })
		add("boot-record", func(ctx context.Context) { m.recordBoot(ctx, w) })
	}
}

func (m *monitors) followUPS(ctx context.Context) {
	m.UPS.Run(ctx, ups.Config{
		UPS:           func() *settings.UPS { return m.Settings().Accepted.Spec.UPS },
		Pods:          func(ctx context.Context) ([]*corev1.Pod, error) { return kubelet.Pods(ctx, layout.KubeletDir) },
		RuntimeSocket: layout.ContainerdSocket, Log: m.Log.With("component", "ups"),
	})
}

func (m *monitors) scanDisks(ctx context.Context) {
	scanner := diskhealth.Scanner{Sys: "/sys", Dev: "/dev", Dirs: append([]string{m.DataDir, "/", layout.KubeletDir}, m.VolumeDirs...)}
	for ok := true; ok; ok = retry.Sleep(ctx, scanInterval) {
		m.disks.Store(new(scanner.Scan(ctx, time.Now())))
	}
}

func (m *monitors) lastScan() diskhealth.Report {
	if report := m.disks.Load(); report != nil {
		return *report
	}
	return diskhealth.Report{}
}

// publishFaults compares with the Node, so that a replacement also clears the faults of its predecessor.
func (m *monitors) publishFaults(ctx context.Context) {
	for retry.Sleep(ctx, publishInterval) {
		self, err := m.Nodes.Lister().Get(m.Node)
		if err != nil || m.disks.Load() == nil {
			continue
		}
		disk, power := oneLine(m.lastScan().Faults...), oneLine(m.UPS.State().Fault)
		if self.Annotations[fault.Disk] == disk && self.Annotations[fault.UPS] == power {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, publishInterval)
		err = registration.Patch(ctx, m.Client, m.Node, registration.Metadata{Annotations: map[string]string{fault.Disk: disk, fault.UPS: power}})
		cancel()
		if err != nil {
			m.Log.Debug("hardware faults are not published yet", "err", err)
		}
	}
}

func oneLine(faults ...error) string {
	var texts []string
	for _, err := range faults {
		if err != nil {
			texts = append(texts, err.Error())
		}
	}
	return strings.Join(texts, "; ")
}

func (m *monitors) recordBoot(ctx context.Context, w watchdog.Watchdog) {
	if err := w.Start(); err != nil {
		m.Log.Warn("a reset of this machine may go unreported", "err", err)
	}
	<-ctx.Done()
	if err := w.Stop(); err != nil {
		m.Log.Debug("the orderly stop is not recorded", "err", err)
	}
}

func uptime() time.Duration {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // fails only for a bad address
	return time.Duration(info.Uptime) * time.Second
}

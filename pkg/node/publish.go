package node

import (
	"context"
	"maps"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/node/datadir"
	"github.com/atollhq/atoll/pkg/node/kubeargs"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/security/diskpeers"
	"github.com/atollhq/atoll/pkg/security/profile"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
	"github.com/atollhq/atoll/pkg/upgrade/upgrader"
	"github.com/atollhq/atoll/pkg/version"
)

// readiness waits until the node object says Ready, tells the init system, and says there what this box is.
func (n *Node) readiness(g *run.Group, began time.Time, box string) run.Component {
	return run.Func("node", func(ctx context.Context, ready func()) error {
		patience := time.AfterFunc(startPatience, n.kubeLog.Settle)
		registration.AwaitReady(ctx, n.asKubelet, n.cfg.NodeName)
		health.AwaitRouting(ctx, g.Status)
		patience.Reset(5 * time.Second)
		if ctx.Err() != nil {
			return nil
		}
		n.name.Save(n.paths, n.log)
		if err := datadir.At(n.cfg.DataDir).Remember(); err != nil {
			n.log.Warn("this node may not notice a missing data directory", "err", err)
		}
		n.log.Info("node is ready", "node", n.cfg.NodeName, "address", n.addr, "after", time.Since(began).Round(time.Millisecond))
		ready()
		// Only now does the init system call the service started. Without one this does nothing.
		if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
			n.log.Warn("cannot tell the init system that the node is ready", "err", err)
		}
		annotations := map[string]string{rolling.VersionAnnotation: version.Version, upgrader.FlagsAnnotation: kubeargs.Summary(n.cfg)}
		annotations[profile.Annotation] = n.cfg.Profile
		if n.disk == nil {
			diskpeers.Disown(ctx, n.asKubelet, n.cfg.NodeName, annotations)
		} else { // together with the server's label, or the hub would see a server with a plain disk for a moment
			maps.Copy(annotations, diskpeers.Annotations(n.disk))
		}
		if n.cfg.Role == config.Server {
			annotations[members.BoxAnnotation] = box
			labels := map[string]string{registration.ServerLabel: "true"} // no kubelet may set that label
			registration.Mark(ctx, n.asController, n.cfg.NodeName, registration.Metadata{Annotations: annotations, Labels: labels}, n.log)
		} else {
			registration.Mark(ctx, n.asKubelet, n.cfg.NodeName, registration.Metadata{Annotations: annotations}, n.log)
		}
		<-ctx.Done()
		return nil
	})
}

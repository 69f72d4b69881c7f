package sites

import (
	"context"
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

func takeNodes(st *api.SiteStatus, nodes []wire.Node) {
	st.Nodes, st.Servers = make([]api.SiteNode, 0, len(nodes)), 0
	for _, n := range nodes {
		since := metav1.Time{Time: n.Since.UTC().Truncate(time.Second)}
		st.Nodes = append(st.Nodes, api.SiteNode{
			Name: n.Name, Ready: n.Ready, Role: n.Role, Since: &since, CPU: n.CPU, Memory: n.Memory, UsedCPU: n.UsedCPU, UsedMemory: n.UsedMemory,
			Pods: n.Pods, Kubelet: n.Kubelet, Atoll: n.Atoll, Arch: n.Arch, DiskPercent: n.DiskPercent, DiskPressure: n.DiskPressure, DiskFault: n.DiskFault,
			Encryption: n.Encryption, Locked: n.Locked, DiskID: n.DiskID, Kernel: n.Kernel, RebootPending: n.RebootPending,
			RootPercent: n.RootPercent, BootPercent: n.BootPercent, Taints: n.Taints, OlderRuncPods: n.OlderRuncPods, Dropped: n.Dropped,
		})
		if n.Role == "server" {
			st.Servers++
		}
	}
}

// Vouched stores what a server says of a site whose speaker has lost its way to the hub. Of a site that is connected it is not taken: the
// channel knows better. Errors: ErrNotFound.
func (s *Store) Vouched(ctx context.Context, site string, v *wire.Vouch) error {
	return s.Modify(ctx, site, func(o *api.Site) (bool, error) {
		st := &o.Status
		if st.Phase != api.PhaseAway {
			return false, nil
		}
		if len(v.Nodes) > 0 {
			takeNodes(st, v.Nodes)
		}
		now := metav1.Time{Time: s.now()}
		st.LastSeen = &now
		vouch := statustext.Vouch{Leader: v.Speaker, Server: v.Node}
		if len(v.Nodes) > 0 {
			vouch.ReadyNodes, vouch.Nodes = st.ReadyNodes(), len(st.Nodes)
		}
		st.Uplink = vouch.Format()
		return true, nil
	})
}

// uplink says in words how a site's way to the hub is, and what its boxes last said of one another. It tells apart: a box is dead (its
// neighbours say so), and the whole site is silent (nobody says anything, and what was known last stands).
func uplink(st *api.SiteStatus) string {
	var dead []string
	for _, n := range st.Nodes {
		if !n.Ready {
			dead = append(dead, n.Name)
		}
	}
	known := ""
	if len(st.Nodes) > 0 {
		known = fmt.Sprintf("%d of %d nodes ready", len(st.Nodes)-len(dead), len(st.Nodes))
	}
	switch {
	case st.Phase == api.PhaseConnected && len(dead) > 0:
		return fmt.Sprintf("up through %s, which says %s: not %s", st.Node, known, strings.Join(dead, ", "))
	case st.Phase == api.PhaseConnected:
		return strings.TrimSuffix(fmt.Sprintf("up through %s; %s", st.Node, known), "; ")
	case st.Phase == api.PhaseAway && known != "":
		return "no node of the site reaches the hub; last known " + known
	case st.Phase == api.PhaseAway:
		return "no node of the site reaches the hub"
	}
	return ""
}

package hostupdate

import (
	"cmp"
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
)

// steadyFor gives a problem that a command or a reboot has caused the time to show.
const steadyFor = 10 * time.Second

func (c *Coordinator) steady(ctx context.Context, nodes []corev1.Node) (bool, error) {
	if _, err := c.checkHealth(ctx, nodes); err != nil {
		c.healthy = time.Time{}
		return false, err
	}
	if c.healthy.IsZero() {
		c.healthy = time.Now()
	}
	return time.Since(c.healthy) >= steadyFor, nil
}

func (c *Coordinator) checkHealth(ctx context.Context, nodes []corev1.Node) ([]volumeapi.Volume, error) {
	volumes, err := c.Site.Volumes(ctx)
	if err != nil {
		return nil, err
	}
	return volumes, maintenance.Problem(nodes, c.Site.Trade(ctx), volumes)
}

// nextNode leaves the nodes with mounted volumes to the end, so that a database moves once, and to an updated node.
// Among equals, the leader is the last.
func nextNode(left []string, leader string, volumes []volumeapi.Volume) string {
	cost := map[string]int{leader: 1}
	for _, v := range volumes {
		if v.Mounted {
			cost[v.Owner] += 2
		}
	}
	return slices.MinFunc(left, func(a, b string) int { return cmp.Or(cost[a]-cost[b], cmp.Compare(a, b)) })
}

func servers(nodes []corev1.Node) (n int) {
	for _, node := range nodes {
		if _, ok := node.Labels["node-role.kubernetes.io/control-plane"]; ok {
			n++
		}
	}
	return n
}

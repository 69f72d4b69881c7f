package lab

import (
	"context"
	"fmt"
)

// CanFailOver returns nil when the site would move the StatefulSet pods of a node that died now: the node has promised
// to fence itself (see pkg/failover), and another node is not tainted from an earlier failure.
func (a *API) CanFailOver(ctx context.Context, n *Node) error {
	var nodes struct {
		Items []struct {
			Metadata struct {
				Name        string
				Annotations map[string]string
			}
			Spec struct{ Taints []struct{ Key string } }
		}
	}
	if err := a.Get(ctx, "/api/v1/nodes", &nodes); err != nil {
		return err
	}
	promised, room := false, false
	for _, node := range nodes.Items {
		if node.Metadata.Name == n.Hostname() {
			promised = node.Metadata.Annotations["atoll.dev/freezes-after"] != ""
		} else if len(node.Spec.Taints) == 0 {
			room = true
		}
	}
	if !promised || !room {
		return fmt.Errorf("%s has promised to fence itself: %t; another node is without taints: %t", n.Name(), promised, room)
	}
	return nil
}

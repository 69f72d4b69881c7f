package controller

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

const (
	writeTimeout = 30 * time.Second // for one round of writes
	retryAfter   = 2 * time.Second
)

// announceLoop keeps the list of ports on this node's Node object true.
func (c *Controller) announceLoop(ctx context.Context) {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.announce:
		case <-retry:
		case <-c.cfg.Proxy.Changed():
			c.lead.wake()
		}
		retry = nil
		item, _, _ := c.nodes.GetStore().GetByKey(c.cfg.NodeName) // a store in memory returns no error
		node, registered := item.(*corev1.Node)
		p := c.latest.Load()
		if !registered || p == nil {
			continue
		}
		ports := openPorts(p.table, c.cfg.Proxy.Serving(), annotation.ParsePorts(node.Annotations), c.cfg.Proxy.Problems())
		if err := Announce(ctx, c.cfg.Reader, node, ports); err != nil {
			c.log.Debug("ports not announced yet", "err", err)
			retry = time.After(retryAfter)
		}
	}
}

// openPorts returns the ports of the table on which the node serves. A port that is already announced stays until the proxy
// reports a problem: after a restart of atoll the proxy's state is unknown for a moment, and a LoadBalancer Service that
// waits for the port would take it.
func openPorts(table route.Table, serving, announced []uint16, problems []route.Problem) (ports []uint16) {
	for _, l := range table.Listeners {
		failed := slices.ContainsFunc(problems, func(p route.Problem) bool { return p.Down && (p.Listener == "" || p.Listener == l.Name) })
		if slices.Contains(serving, l.Port) || (slices.Contains(announced, l.Port) && !failed) {
			ports = append(ports, l.Port)
		}
	}
	return ports
}

// Announce records on a Node the ports on which its proxy serves, unless the Node already says so.
func Announce(ctx context.Context, client kubernetes.Interface, node *corev1.Node, ports []uint16) error {
	want := annotation.FormatPorts(ports)
	if node.Annotations[annotation.NodePorts] == want {
		return nil
	}
	var patch struct {
		Metadata struct {
			Annotations map[string]*string `json:"annotations"`
		} `json:"metadata"`
	}
	patch.Metadata.Annotations = map[string]*string{annotation.NodePorts: nil}
	if want != "" {
		patch.Metadata.Annotations[annotation.NodePorts] = &want
	}
	body, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	// The status subresource accepts annotations, and it is the only part of its Node that a node's identity may write.
	_, err = client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, body, metav1.PatchOptions{FieldManager: source.FieldManager}, "status")
	if err != nil {
		return fmt.Errorf("annotate node %s: %w", node.Name, err)
	}
	return nil
}

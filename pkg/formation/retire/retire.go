// Package retire takes a node out of its site for good.
//
// The datastore's leader does the work in short, repeatable steps, which `atoll node retire` requests until they are
// done. All progress is in the API, so any later leader can continue:
//
//  1. Check that the site can spare the node, and cordon the node.
//  2. Evict its pods, and wait for their replacements. Up to here, `kubectl uncordon` cancels.
//  3. Tell the node to leave. The node destroys its disk key, writes a marker and restarts into a state without any
//     components. This precedes the removal, because a removed server would otherwise join again.
//  4. Record the retirement (internal/contract/retired).
//  5. Remove the member and the Node object. The leader does this unasked, since the command may have run on the node.
package retire

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/status"
)

// Paths on the status socket and between nodes.
const (
	StepPath  = "/v1/retirement"
	LeavePath = "/v1/retirement/leave"
)

// MaxReasonBytes is what the hub's audit trail keeps of a reason.
const MaxReasonBytes = 400

// Request asks for the next step. The switches are the command's flags.
type Request struct {
	Node           string `json:"node"`
	UID            string `json:"uid,omitempty"` // from the last Progress, to spare a replacement of the same name
	By             string `json:"by,omitempty"`
	Reason         string `json:"reason,omitempty"`
	Confirmed      bool   `json:"confirmed,omitempty"`
	Force          bool   `json:"force,omitempty"`
	AbandonVolumes bool   `json:"abandonVolumes,omitempty"`
	Unreachable    bool   `json:"unreachable,omitempty"`
}

// Progress is the result of a step.
type Progress struct {
	UID      string       `json:"uid"`
	Keys     retired.Keys `json:"keys"` // expected, until Recorded
	Notes    []string     `json:"notes,omitempty"`
	Waiting  string       `json:"waiting,omitempty"`
	Recorded bool         `json:"recorded,omitempty"` // the site finishes by itself
	Removed  bool         `json:"removed,omitempty"`
}

// Site is what a Coordinator needs besides the API.
type Site struct {
	Servers func(context.Context) []status.Server
	Assess  func(ctx context.Context, node string) (Assessment, error)
	// TakeTurn takes or renews the site's turn, which ends when the node is removed.
	TakeTurn func(ctx context.Context, node string, force bool) error
	// Leave calls the node. Without confirmed, the node only says what would become of its keys.
	Leave        func(ctx context.Context, node string, confirmed bool) (retired.Keys, error)
	HandOver     func(context.Context) error // the leadership
	RemoveMember func(context.Context, status.Server) error
	// Forget deletes a server's Node object and node password.
	Forget func(context.Context, *corev1.Node) error
	// KeyAnnotation holds the fingerprint of a server's key on its Node object.
	KeyAnnotation string
}

// Coordinator retires nodes. It is used on the datastore's leader.
type Coordinator struct {
	API  kubernetes.Interface
	Site Site

	mu sync.Mutex // two steps at once could each count on the other's node
}

// Step advances a retirement as far as is possible without waiting. Without Confirmed, Step only checks.
func (c *Coordinator) Step(ctx context.Context, r Request) (Progress, error) {
	if len(r.Reason) > MaxReasonBytes || len(r.By) > MaxReasonBytes {
		return Progress{}, remedy.Wrap(fmt.Errorf("the reason or the user name exceeds %d bytes", MaxReasonBytes), "shorten --reason")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	nodes, err := c.API.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return Progress{}, fmt.Errorf("list nodes: %w", err)
	}
	var node *corev1.Node
	for i, n := range nodes.Items {
		if n.Name == r.Node && (r.UID == "" || r.UID == string(n.UID)) {
			node, r.UID = &nodes.Items[i], string(n.UID)
		}
	}
	record, err := c.findRecord(ctx, r.Node, r.UID)
	switch {
	case err != nil:
		return Progress{}, err
	case record != nil:
		if node != nil && r.Confirmed {
			err = c.remove(ctx, node)
		}
		return Progress{UID: record.UID, Keys: record.Keys, Recorded: true, Removed: node == nil, Waiting: removing}, err
	case node == nil:
		return Progress{}, remedy.Wrap(fmt.Errorf("the site has no node %s", r.Node),
			"see `atoll kubectl get nodes`; on a machine that the site has already removed, run `atoll node retire --local`")
	}
	return c.advance(ctx, r, node, nodes.Items)
}

const removing = "the site removes the node"

func (c *Coordinator) advance(ctx context.Context, r Request, node *corev1.Node, nodes []corev1.Node) (p Progress, err error) {
	f, err := c.observe(ctx, node, nodes)
	if err != nil {
		return p, err
	}
	p.UID, p.Keys = r.UID, f.keys
	if p.Notes, err = f.check(r); err != nil || !r.Confirmed {
		return p, err
	}
	if err := c.Site.TakeTurn(ctx, r.Node, r.Force); err != nil {
		return p, err
	}
	if p.Waiting, err = c.drain(ctx, f, r.Force); err != nil || p.Waiting != "" {
		return p, err
	}
	if member, ok := c.member(f.servers, node); ok && member.Here {
		p.Waiting = "another server takes over the leadership"
		return p, c.Site.HandOver(ctx)
	}
	// An interrupted command must not separate the node's departure from the record.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if f.unreachable == nil {
		if p.Keys, err = c.Site.Leave(ctx, r.Node, true); err != nil {
			return p, err
		}
	}
	p.Recorded, p.Waiting = true, removing
	return p, c.record(ctx, retired.Node{UID: r.UID, Name: r.Node, At: time.Now().UTC(), By: r.By, Reason: r.Reason, Keys: p.Keys})
}

// Finish removes a node if its retirement is recorded, and forgets a retirement that an uncordon has cancelled.
func (c *Coordinator) Finish(ctx context.Context, node *corev1.Node) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	record, err := c.findRecord(ctx, node.Name, string(node.UID))
	if record != nil {
		return c.remove(ctx, node)
	}
	if err == nil && !node.Spec.Unschedulable {
		node = node.DeepCopy()
		delete(node.Annotations, annotation)
		_, err = c.API.CoreV1().Nodes().Update(ctx, node, metav1.UpdateOptions{})
	}
	return err
}

func (c *Coordinator) member(servers []status.Server, node *corev1.Node) (status.Server, bool) {
	key := node.Annotations[c.Site.KeyAnnotation] // empty until the server has been ready once
	i := slices.IndexFunc(servers, func(s status.Server) bool { return s.Name == node.Name && (key == "" || s.Box == key) })
	if i < 0 {
		return status.Server{}, false
	}
	return servers[i], true
}

// remove deletes the Node object last, because that object makes the next leader continue.
func (c *Coordinator) remove(ctx context.Context, node *corev1.Node) (err error) {
	servers := c.Site.Servers(ctx)
	if len(servers) == 0 {
		return fmt.Errorf("remove node %s: the datastore does not list its members", node.Name)
	}
	if member, ok := c.member(servers, node); ok {
		if err := c.Site.RemoveMember(ctx, member); err != nil {
			return fmt.Errorf("remove member %s: %w", node.Name, err)
		}
	}
	if isServer(node) {
		return c.Site.Forget(ctx, node)
	}
	// The servers revoke an agent whose Node object is deleted.
	err = c.API.CoreV1().Nodes().Delete(ctx, node.Name, *metav1.NewPreconditionDeleteOptions(string(node.UID)))
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete node %s: %w", node.Name, err)
	}
	return nil
}

func isServer(node *corev1.Node) bool {
	return node.Labels["node-role.kubernetes.io/control-plane"] != ""
}

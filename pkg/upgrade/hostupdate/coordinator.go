package hostupdate

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/operation"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/status"
)

// Site is what a Coordinator needs from the node's other features.
type Site struct {
	Call    func(ctx context.Context, node string, r Request) (Status, error)
	Trade   func(context.Context) status.Trade
	Volumes func(context.Context) ([]volumeapi.Volume, error)
	// Spare says why the site cannot do without a node.
	Spare func(ctx context.Context, node string) error
	// Drain evicts the next pods, and says what it waits for. With an empty baseline it only returns one.
	Drain func(ctx context.Context, node *corev1.Node, nodes []corev1.Node, baseline string) (next, waiting string, err error)
	// Admit checks again, and fails without the site's turn.
	Admit func(ctx context.Context, node string, force bool) error
	// Wait names the operation that goes before the next command, drain or reboot, or returns "".
	Wait func(context.Context) string
	// Hold takes or renews the site's turn for a node. Without a node, Hold frees the turn.
	Hold func(ctx context.Context, node string)
}

// Coordinator updates the site. Each term of a leader has a new one, which one goroutine uses.
type Coordinator struct {
	API  kubernetes.Interface
	Self string
	Site Site

	// The times are not stored, so that neither a night without power nor a wrong clock fails an update.
	began   time.Time // the phase
	healthy time.Time // zero while the site has a problem
}

// errGated means that nothing is under way, and that nothing may begin.
var errGated = errors.New("gated")

// Step implements hosts.Step. A result is returned only when no node is left cordoned.
func (c *Coordinator) Step(ctx context.Context, order *hosts.Order, gate string) (p hosts.Progress, err error) {
	r, stored, err := c.load(ctx)
	if err != nil {
		return p, err
	}
	nodes, err := c.API.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return p, fmt.Errorf("list nodes: %w", err)
	}
	if r.Order.ID != "" && r.Result == "" {
		p = c.advance(ctx, &r, nodes.Items, order != nil && order.ID == r.Order.ID, gate)
	}
	if r.Result != "" {
		p = hosts.Progress{State: r.Result, Text: r.Text}
	}
	if order != nil && order.ID != r.Order.ID && p.State != hosts.Updating {
		r, p, c.began = record{Order: *order}, hosts.Progress{State: hosts.Updating, Text: "checking the nodes"}, time.Now()
	}
	if err := c.save(ctx, r, stored); err != nil {
		return p, fmt.Errorf("store the progress of the host update: %w", err)
	}
	p.ID = r.Order.ID
	return p, c.reconcileCordons(ctx, r, nodes.Items)
}

// advance runs the current phase once, and enforces its deadline.
func (c *Coordinator) advance(ctx context.Context, r *record, nodes []corev1.Node, ordered bool, gate string) hosts.Progress {
	before := r.Phase
	rival := ""
	if ordered && gate == "" {
		rival = c.Site.Wait(ctx)
	}
	waiting := c.runPhase(ctx, r, nodes, ordered && gate == "" && rival == "")
	if errors.Is(waiting, errGated) {
		c.Site.Hold(ctx, "")
		c.began, c.healthy = time.Time{}, time.Time{}
		if !ordered {
			return hosts.Progress{State: hosts.Paused, Text: fmt.Sprintf("paused after %d of %d nodes", len(r.Updated), len(nodes))}
		}
		if rival != "" { // not Postponed, or the wave would pass without this site
			return hosts.Progress{State: hosts.Updating, Text: operation.Waiting + rival}
		}
		return hosts.Progress{State: hosts.Postponed, Text: gate}
	}
	if r.Phase != before || c.began.IsZero() {
		c.began, c.healthy = time.Now(), time.Time{}
	}
	text, limit := r.Phase.describe()
	if r.Node != "" {
		text = fmt.Sprintf("%s (%d of %d): %s", r.Node, len(r.Updated)+1, len(nodes), text)
	}
	if waiting != nil {
		text += ": " + waiting.Error()
	}
	if r.Result == "" && time.Since(c.began) > limit {
		r.fail("gave up after %.0f minutes: %s", limit.Minutes(), text)
	}
	c.Site.Hold(ctx, r.disturbs())
	return hosts.Progress{State: hosts.Updating, Text: text}
}

func (p phase) describe() (text string, limit time.Duration) {
	switch p {
	case command:
		return "running the update command", commandTimeout + 5*time.Minute
	case spare:
		return "checking that the site can spare the node", 30 * time.Minute
	case drain:
		return "draining", 5 * time.Minute
	case reboot:
		return "rebooting", 15 * time.Minute
	case verify:
		return "checking the site", 30 * time.Minute
	}
	return "checking the nodes", 10 * time.Minute
}

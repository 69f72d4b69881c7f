package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/peer"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/members"
)

// Local answers formation's questions from the local datastore member.
type Local struct {
	// Store returns nil until the server belongs to a site. Only Farewell and View may be called before then.
	Store func() *datastore.Store
}

// Fingerprints returns the key that may act as each member, by member ID.
func (l Local) Fingerprints() map[uint64]string {
	fingerprints := map[uint64]string{}
	for _, m := range l.Store().Members() {
		fingerprints[m.ID] = formation.BoxOf(m.PeerURLs)
	}
	return fingerprints
}

// Vacate frees the name of an agent that is gone, or of a removed server. A member keeps its name even without a Node
// object.
func (l Local) Vacate(nodes members.KubeNodes) func(ctx context.Context, name, requester string) (bool, error) {
	return func(ctx context.Context, name, requester string) (bool, error) {
		return vacate(ctx, nodes, l.Store().Members, name, requester)
	}
}

// vacate does not wait for a removed server's Node to become NotReady. That takes minutes if the machine that wants the
// name answers at the server's address.
func vacate(ctx context.Context, nodes members.KubeNodes, list func() []*etcdserverpb.Member, name, requester string) (bool, error) {
	fingerprint := ""
	node, err := nodes.Client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		fingerprint = node.Annotations[members.BoxAnnotation]
	} else if !apierrors.IsNotFound(err) {
		return false, fmt.Errorf("look up the node %s: %w", name, err)
	}
	// A server is a member before it has a Node, so a list that is read after the Node lacks no new server.
	for _, m := range list() {
		if m.Name == name || (fingerprint != "" && formation.BoxOf(m.PeerURLs) == fingerprint) {
			return false, nil
		}
	}
	if fingerprint != "" {
		err = nodes.Forget(ctx, name, fingerprint)
		if err != nil {
			return false, err
		}
	}
	return nodes.Vacate(ctx, name, requester, time.Now())
}

// Farewell returns the reply that notifies a member of its removal, or nil. Members of a cluster that this server left
// as the last survivor get no such reply, which would stop a working majority.
func (l Local) Farewell(greeting []byte) []byte {
	store := l.Store()
	if group, member := peer.Greeter(greeting); store != nil && group == store.Status().Group.ClusterID && store.Removed(member) {
		return []byte{byte(peer.Gone)}
	}
	return nil
}

// View returns the current Raft status for package members.
func (l Local) View() members.View {
	if l.Store() == nil {
		return members.View{}
	}
	return View(l.Store().Status().Group)
}

// Run runs the datastore, and calls reopen before each attempt to accept peers again. If the cluster continues without
// this server, startOver prepares a blank node with a new key, and the process must restart.
func (l Local) Run(ctx context.Context, ready, reopen func(), startOver func() error, log *slog.Logger) error {
	for attempt := 1; ; attempt++ {
		reopen()
		err := l.Store().Run(ctx, ready)
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case MustRejoin(err, attempt):
			log.Warn("the site goes on without this server; it joins again as a new node", "err", err)
			return errors.Join(remedy.Instead(fmt.Errorf("start again as a blank node: %w", err),
				"start it again, if no init system does: it then joins its site as a new server"), startOver())
		case errors.Is(err, datastore.ErrNotMember):
			log.Debug("the membership of this server is not known everywhere yet", "err", err)
		default:
			return err
		}
		if !retry.Sleep(ctx, time.Second) {
			return nil
		}
	}
}

package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/atomicfile"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/run"
)

// What `atoll snapshot restore` leaves is a server that has the site's keys and token, a blank box, and the content of the datastore in
// a file. The first start makes a group of one of that, which the other boxes join; after it, what the site knows of the boxes of before is
// forgotten. Each step is done again after a power cut in its middle.

// restorePending makes the datastore from the file that a restore has left, if there is one.
func (n *Node) restorePending(ctx context.Context, site *siteServer, m formation.Membership) (formation.Membership, error) {
	if !exists(n.paths.PendingRestore) {
		return m, nil
	}
	n.log.Info("the site is restored from a snapshot")
	// What is there is half of an earlier attempt: a datastore that was in use was moved aside with everything else.
	if err := os.RemoveAll(n.paths.Datastore); err != nil {
		return m, fmt.Errorf("begin the restore anew: %w", err)
	}
	// Servers of before that come back are told in whose place this site is.
	was, index, term, err := datastore.SnapshotOrigin(ctx, n.paths.PendingRestore)
	if err != nil {
		return m, err
	}
	revision, err := datastore.Restore(ctx, n.paths.Datastore, n.paths.PendingRestore, n.cfg.NodeName, formation.PeerURL(m.Self.Box))
	if err != nil {
		return m, remedy.Wrap(fmt.Errorf("restore the site's objects: %w", err), "run `atoll snapshot restore --replace` with another snapshot")
	}
	group, err := datastore.GroupOf(n.paths.Datastore)
	if err != nil {
		return m, err
	}
	if err := site.box.Recovered(group, forming.Entry{Term: term, Index: index}, was); err != nil {
		return m, err
	}
	if err := atomicfile.Write(n.paths.Restored, []byte(time.Now().UTC().Format(time.RFC3339)+"\n"), 0o600); err != nil {
		return m, err
	}
	if err := os.RemoveAll(filepath.Dir(n.paths.PendingRestore)); err != nil {
		return m, fmt.Errorf("end the restore: %w", err)
	}
	if err := atomicfile.SyncDir(filepath.Dir(filepath.Dir(n.paths.PendingRestore))); err != nil {
		return m, err
	}
	n.log.Info("the site is restored", "revision", revision)
	m.Group, m.Joined, m.Lived = group, true, true
	return m, nil
}

// forgetFormerBoxes removes the nodes of boxes that the site had when the snapshot was made: they are not coming back. Agents are not
// servers' boxes, and stay.
func (n *Node) forgetFormerBoxes(site *siteServer) run.Component {
	return run.Func("restored", func(ctx context.Context, ready func()) error {
		ready()
		for exists(n.paths.Restored) {
			err := n.forgetOnce(ctx, site)
			if err == nil {
				break
			}
			n.log.Debug("nodes of before are not forgotten yet", "err", err)
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(2 * time.Second):
			}
		}
		<-ctx.Done()
		return nil
	})
}

func (n *Node) forgetOnce(ctx context.Context, site *siteServer) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if err := site.store.Confirm(ctx); err != nil {
		return err
	}
	boxes, err := site.members.Boxes(ctx)
	if err != nil {
		return err
	}
	present := map[string]bool{}
	for _, box := range boxes {
		present[box] = true
	}
	nodes, err := n.asController.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	kube := members.KubeNodes{Client: n.asController, Log: n.log}
	var errs []error
	for _, node := range nodes.Items {
		box := node.Annotations[members.BoxAnnotation]
		if box == "" || present[box] {
			continue
		}
		if node.Name == n.cfg.NodeName { // ours by now; it says so as soon as it is Ready
			errs = append(errs, errors.New("the node object of this node is still that of another one"))
			continue
		}
		errs = append(errs, kube.Forget(ctx, node.Name, box))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := os.Remove(n.paths.Restored); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

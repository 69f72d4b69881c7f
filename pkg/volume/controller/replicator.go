package controller

import (
	"context"
	"errors"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/placement"
	"github.com/atollhq/atoll/pkg/volume/record"
)

func (c *Controller) copyDir(recordID string) string {
	return filepath.Join(c.cfg.Dir, control.CopiesDir, recordID)
}

// lastKnown returns members, except that it repeats the last list while the datastore is stopped, as after a disk error.
// An empty list would cut the replicator off from the other copies, and from the leader's order.
func lastKnown(members func() []Member) func() []Member {
	var last []Member
	return func() []Member {
		now := members()
		if len(now) > 0 {
			last = now
		}
		return last
	}
}

// desired is what this node's replicator should do.
func (c *Controller) desired(credentials control.Credentials, members []Member) control.Desired {
	port := strconv.Itoa(api.PeerPort)
	d := control.Desired{Node: c.cfg.Node, Listen: net.JoinHostPort(c.cfg.Address, port), Peers: map[string]control.Peer{}, TLS: credentials}
	view, local := c.catalog.Cached(), c.replicator.State().Volumes
	for _, member := range members {
		node, err := c.objects.Nodes.Get(member.Name)
		if err != nil || member.Name == c.cfg.Node {
			continue
		}
		// Each attempt to use an unfit server's copy would delay commits.
		if unfit.Vacated(node) && !needsCopyOn(view, c.cfg.Node, member.Name) {
			continue
		}
		if address := replicatorAddress(node); address != "" {
			d.Peers[member.Name] = control.Peer{Address: address, CommonName: member.Name, GivenUp: outOfService(node)}
		}
	}
	for _, e := range view.Entries {
		d.Volumes = append(d.Volumes, e.Record)
		if own := local[e.Record.ID].Copy; own != nil && own.Open && superseded(e.Record, c.cfg.Node, own.Marks) {
			d.Remove = append(d.Remove, e.Record.ID)
		}
	}
	// A blank server makes a copy for each record of a restored datastore, before a backup replaces the volume. No owner
	// has attached to such a copy, so it holds nothing.
	for _, id := range slices.Sorted(maps.Keys(local)) {
		if own := local[id].Copy; own != nil && own.Open && own.Marks.Promised == 0 && own.Marks.Stamp == 0 && orphaned(view, id) {
			d.Remove = append(d.Remove, id)
		}
	}
	for _, t := range view.Tombstones {
		d.Remove = append(d.Remove, t.RecordID)
	}
	return d
}

func replicatorAddress(node *corev1.Node) string {
	i := slices.IndexFunc(node.Status.Addresses, func(a corev1.NodeAddress) bool { return a.Type == corev1.NodeInternalIP })
	if i < 0 {
		return ""
	}
	return net.JoinHostPort(node.Status.Addresses[i].Address, strconv.Itoa(api.PeerPort))
}

// superseded reports whether a copy that the record does not place on node can go: three others were confirmed later. The
// epochs keep an outdated record, from a cache or from a snapshot, from condemning a copy that it has not heard of.
func superseded(r record.Record, node string, marks record.Marks) bool {
	return !r.Placed(node) && !r.Unverified && len(r.Current) >= placement.Copies && marks.Promised <= r.Epoch && marks.Stamp <= r.Stamp
}

// swap is the compare-and-swap on which the replication protocol rests.
func (c *Controller) swap(ctx context.Context, old, next record.Record) (record.Record, error) {
	e, err := c.catalog.Update(ctx, catalog.VolumeID(old.ID), func(e *catalog.Entry) error {
		if !e.Record.Equal(old) {
			return record.ErrConflict
		}
		e.Record = next
		return nil
	})
	// A volume that was deleted or reset has no record any more. One without an owner fences the engine that asks.
	if errors.Is(err, api.ErrNotFound) || (errors.Is(err, record.ErrConflict) && e.Record.ID != old.ID) {
		gone := old
		gone.Generation, gone.Owner, gone.Writer = old.Generation+1, "(deleted)", ""
		return gone, record.ErrConflict
	}
	return e.Record, err
}

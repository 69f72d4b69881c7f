// Package report is what servers tell each other about their disks and replicators, and turns that into the state of
// each volume, with cause and remedy. It is pure.
//
// Reports travel on request and are never stored: usage and the progress of a resync change all the time, and every write
// to the datastore wears three flash disks.
package report

import (
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// Node is one server's report. It crosses releases: add fields, and never change what one means.
type Node struct {
	FreeBytes  int64 `json:"freeBytes"`
	TotalBytes int64 `json:"totalBytes"`
	// NoDriver is set if the host lacks what mounting a volume needs.
	NoDriver bool `json:"noDriver,omitempty"`
	// Volumes has every copy and engine on the node, by record ID.
	Volumes map[string]Volume `json:"volumes,omitempty"`
}

// Volume is one volume on one server.
type Volume struct {
	control.Volume
	// FileSystemBytes is what the file system uses, while it is mounted.
	FileSystemBytes int64 `json:"fileSystemBytes,omitempty"`
	// NearlyFull is set while less than a tenth of the file system is free.
	NearlyFull bool `json:"nearlyFull,omitempty"`
	// Usage is set on the owner, also while the volume is not mounted. Earlier releases know only the two fields above.
	Usage api.Usage `json:"usage,omitzero"`
	// Failure is why the volume cannot be filled, or why its file system cannot be mounted or written.
	Failure *control.Error `json:"failure,omitempty"`
}

// Nodes are the reports of the servers that answer, by name.
type Nodes map[string]Node

// Marks returns the marks of a volume's open copies, by node. A server that was renamed has one that is not placed.
func (n Nodes) Marks(r record.Record) map[string]record.Marks {
	found := map[string]record.Marks{}
	for name, node := range n {
		if c := node.Volumes[r.ID].Copy; c != nil && c.Open {
			found[name] = c.Marks
		}
	}
	return found
}

// UsedBytes is the most disk space that a copy of the volume occupies.
func (n Nodes) UsedBytes(r record.Record) (used int64) {
	for _, node := range n {
		if c := node.Volumes[r.ID].Copy; c != nil {
			used = max(used, c.UsedBytes)
		}
	}
	return used
}

// NeedBytes is the disk space that a copy of e may come to occupy. A snapshot never outgrows its content.
func (n Nodes) NeedBytes(e catalog.Entry, view catalog.View) int64 {
	if !e.Snapshot {
		return e.Record.Size
	}
	if e.Filling() {
		if source, ok := view.Find(e.Source.Volume); ok {
			return n.UsedBytes(source.Record)
		}
	}
	return n.UsedBytes(e.Record)
}

// RoomBytes is the free space of a server that its copies cannot claim by growing. Copies are sparse, but a volume that
// meets a full disk blocks, and the kubelet evicts pods below 5 %, so volumes are never overcommitted.
func (n Nodes) RoomBytes(name string, view catalog.View) int64 {
	node := n[name]
	room := node.FreeBytes - node.TotalBytes*6/100
	for _, e := range view.Entries {
		if !e.Record.Placed(name) {
			continue
		}
		growth := n.NeedBytes(e, view)
		if c := node.Volumes[e.Record.ID].Copy; c != nil {
			growth -= c.UsedBytes
		}
		room -= max(0, growth)
	}
	return room
}

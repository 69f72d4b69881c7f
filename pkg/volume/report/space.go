package report

import (
	"cmp"
	"slices"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

const (
	growRemedy = "raise spec.resources.requests.storage of its claim, or delete data"
	// ext4 adds inodes only with a whole block group.
	inodeRemedy     = "delete files, or raise spec.resources.requests.storage of its claim by at least 128Mi"
	automaticRemedy = "delete data, or free disk space on its servers so that it can grow; if `atoll volume list` shows room, restart its pods"
)

// space returns the used share of whatever the volume runs out of first. The texts have no figures, because each new
// text is sent to the hub.
func (d description) space() (percent int, full bool, shortage *api.Problem) {
	u := d.owner.Usage
	blocks, inodes := u.BlockPercent(), u.InodePercent()
	if u.TotalBytes == 0 && d.owner.NearlyFull { // the owner runs an earlier release
		blocks = api.NearlyFullPercent
	}
	percent = max(blocks, inodes)
	growRemedy, inodeRemedy := growRemedy, inodeRemedy
	if d.automatic {
		growRemedy, inodeRemedy = automaticRemedy, automaticRemedy
	}
	switch node, disk := d.limitingDisk(); {
	case u.OutOfBlocks():
		return 100, true, problem("full: no space is left", "%s", growRemedy)
	case u.OutOfInodes():
		return 100, true, problem("full: no inodes are left, so no file can be created", "%s", inodeRemedy)
	case disk >= api.NearlyFullPercent && disk > percent:
		return disk, false, problem("nearly full: the disks under its copies have less free space than the volume", "free disk space on %s", node)
	case percent < api.NearlyFullPercent:
		return percent, false, nil
	case inodes > blocks:
		return percent, false, problem("nearly full: few inodes are left", "%s", inodeRemedy)
	}
	return percent, false, problem("nearly full: little space is left", "%s", growRemedy)
}

// limitingDisk returns the node whose disk would stop writes before the file system does, and how full that disk is.
// Copies are sparse, and writes go on while MinCopies of them have room.
func (d description) limitingDisk() (name string, percent int) {
	room := func(name string) int64 {
		node := d.Nodes[name]
		if c := node.Volumes[d.record.ID].Copy; c != nil && c.UsedBytes+node.FreeBytes >= d.record.Size {
			return d.record.Size
		}
		return node.FreeBytes
	}
	names := slices.DeleteFunc(slices.Clone(d.record.Nodes), func(name string) bool { return d.Nodes[name].TotalBytes == 0 })
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(room(b), room(a)) })
	last := d.record.MinCopies() - 1
	if last >= len(names) || room(names[last]) >= d.owner.Usage.AvailableBytes {
		return "", 0
	}
	node := d.Nodes[names[last]]
	return names[last], api.Usage{UsedBytes: node.TotalBytes - node.FreeBytes, AvailableBytes: node.FreeBytes}.BlockPercent()
}

package controller

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/ext4"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// measure records the usage of the volumes that this node owns, for the time in which they are not mounted. It reads
// the disk, so it has its own loop and never delays a report.
func (c *Controller) measure(context.Context) {
	own, err := c.local()
	if err != nil {
		return
	}
	measured := map[string]api.Usage{}
	for _, e := range c.catalog.Cached().Entries {
		r, v := e.Record, own.Volumes[e.Record.ID]
		if r.Owner != c.cfg.Node || e.Snapshot || e.Filling() {
			continue
		}
		measured[r.ID] = v.Usage
		if v.Attachment != "" || v.Copy == nil || !r.IsCurrent(c.cfg.Node) || v.Copy.Marks.Stamp < r.Stamp {
			continue
		}
		// A new volume has no file system yet, and the next mount reports a damaged one.
		if usage, err := c.statCopy(r); err == nil {
			measured[r.ID] = usage
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.measured = measured
}

func (c *Controller) statCopy(r record.Record) (api.Usage, error) {
	image, err := os.Open(filepath.Join(c.copyDir(r.ID), "data"))
	if err != nil {
		return api.Usage{}, err
	}
	usage, err := ext4.StatImage(image, r.Size)
	return usageOf(usage), errors.Join(err, image.Close())
}

func (c *Controller) lastMeasured(recordID string) api.Usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.measured[recordID]
}

func usageOf(u ext4.Usage) api.Usage {
	return api.Usage{
		TotalBytes: u.TotalBytes, UsedBytes: u.UsedBytes, AvailableBytes: u.AvailableBytes,
		TotalInodes: u.Inodes, FreeInodes: u.FreeInodes,
	}
}

package agent

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/agent/runs"
	"github.com/atollhq/atoll/fleet/agent/runs/runsite"
	"github.com/atollhq/atoll/fleet/agent/turns"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/operation"
)

// newRuns returns the runner of one-off runs for one term, and the images that it wants staged.
func newRuns(cfg Config) (*runsite.Runner, *runs.Images) {
	images := &runs.Images{Stager: cfg.Stager}
	queue := &turns.Queue{Site: cfg.Operations, Trade: cfg.Trade}
	return runsite.New(runsite.Config{
		KV: cfg.KV, Pods: runs.Pods{Kube: cfg.Kube}, Images: images, Reach: cfg.Reach, Poll: time.Second, Now: cfg.Now, Log: cfg.Log,
		Datastore: cfg.Datastore,
		Wait:      func(ctx context.Context) string { return queue.Wait(ctx, operation.Run, nil) },
		Identity: func() (string, []wire.PublicKey) {
			id, _ := cfg.Identity.Identity()
			return id.Site, id.Keys
		},
	}), images
}

package preload

import (
	"context"
	"fmt"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/errdefs"

	"github.com/atollhq/atoll/internal/retry"
)

// watchUpdates signals whenever an image may have changed. That includes each new subscription, because containerd
// does not replay events.
func watchUpdates(ctx context.Context, client *containerd.Client, changed chan<- struct{}) {
	for ctx.Err() == nil {
		events, failed := client.Subscribe(ctx, `topic=="/images/update"`)
		for subscribed := true; subscribed; {
			select {
			case changed <- struct{}{}:
			default:
			}
			select {
			case <-events:
			case <-failed:
				subscribed = false
			}
		}
		retry.Sleep(ctx, retryFirst)
	}
}

// restorePins pins the archives' images again. A pull replaces all labels of an image, even of an unchanged one, and
// the kubelet could then delete an image that the node cannot fetch while its uplink is down.
func restorePins(ctx context.Context, client *containerd.Client, known map[string]record) error {
	for _, archive := range known {
		for _, name := range archive.Images {
			img, err := client.ImageService().Get(ctx, name)
			if err == nil && img.Labels[labelPinned] == "" {
				img.Labels = map[string]string{labelPinned: "pinned"}
				_, err = client.ImageService().Update(ctx, img, "labels."+labelPinned)
			}
			if err != nil && !errdefs.IsNotFound(err) {
				return fmt.Errorf("pin %s: %w", name, err)
			}
		}
	}
	return nil
}

package agent

import (
	"context"
	"fmt"

	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
)

// applyNamespace creates an app's namespace and sets its labels. labelled names the namespace that had the app's labels before.
// The namespace is in no inventory, so nothing deletes it. Each app has its own field manager, because apps share namespaces.
func (c *cluster) applyNamespace(ctx context.Context, app string, wanted *wire.Namespace, labelled string) error {
	apply := func(name string, labels map[string]string) error {
		if c.guest != nil && guest.System(name) {
			return nil
		}
		namespace := corev1apply.Namespace(c.guest.Namespace(name)).WithLabels(labels)
		if err := c.client.Apply(ctx, namespace, client.ForceOwnership, client.FieldOwner(fieldManager+"/"+app)); err != nil {
			return fmt.Errorf("create namespace %s: %w", name, err)
		}
		return nil
	}
	if labelled != "" && (wanted == nil || wanted.Name != labelled) {
		live, err := c.get(ctx, ref{Version: "v1", Kind: "Namespace"}.gvk(), "", labelled)
		if err == nil && live != nil {
			err = apply(labelled, nil)
		}
		if err != nil {
			return err
		}
	}
	if wanted == nil {
		return nil
	}
	return apply(wanted.Name, wanted.Labels)
}

// labelNamespace applies an app's namespace and records where its labels are, to take them away when a release drops them.
func (w *worker) labelNamespace(ctx context.Context, r *hookRun, wanted *wire.Namespace) error {
	if err := w.c.applyNamespace(ctx, r.app, wanted, r.Labelled); err != nil {
		return err
	}
	labelled := ""
	if wanted != nil && len(wanted.Labels) > 0 {
		labelled = wanted.Name
	}
	if r.Labelled == labelled {
		return nil
	}
	r.Labelled = labelled
	return r.write(ctx, w.cfg.KV, r.app, w.epoch)
}

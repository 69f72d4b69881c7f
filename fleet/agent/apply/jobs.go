package apply

import (
	"context"
	"fmt"

	ssaerrors "github.com/fluxcd/pkg/ssa/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// A Job is one run: its template cannot be changed, and one that has ended does nothing more. So a Job of another content than the one in the cluster is
// deleted and made anew, also on the way back to an older release; one that stays the same does not run again.

// annotationRun is of what a Job was made.
const annotationRun = "fleet.atoll.dev/run"

// MarkRun notes in a Job of what it is made. Nobody clears it away when it has ended: it is how the site knows that it has run.
func MarkRun(o *unstructured.Unstructured) error {
	if !cluster.IsJob(o) {
		return nil
	}
	unstructured.RemoveNestedField(o.Object, "spec", "ttlSecondsAfterFinished")
	text, err := wire.Canonical(o.Object["spec"])
	if err != nil {
		return fmt.Errorf("%s: %w", cluster.RefOf(o), err)
	}
	annotations := o.GetAnnotations()
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[annotationRun] = wire.DigestOf(text).Short()
	o.SetAnnotations(annotations)
	return nil
}

// jobChanged reports whether a wanted Job is another run than the live one.
func jobChanged(ctx context.Context, c *cluster.Cluster, o, there *unstructured.Unstructured) bool {
	switch there.GetAnnotations()[annotationRun] {
	case o.GetAnnotations()[annotationRun]:
		return false
	case "": // made by an atoll of before, or by somebody else: it stays if it can become what is wanted
		err := dryRun(ctx, c, o)
		return err != nil && ssaerrors.IsImmutableError(err) // what is wrong is said when it is applied
	}
	return true
}

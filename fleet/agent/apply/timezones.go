package apply

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	metav1apply "k8s.io/client-go/applyconfigurations/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/fleet/internal/timezone"
)

// clockNotePrefix and a CronJob's name make the name of a ConfigMap beside it. That note says that the CronJob has run by
// the server's clock. A backup holds the note but not the CronJob, which a restore would otherwise take for a new one.
const clockNotePrefix = "atoll.server-clock."

// SetTimeZones gives the site's zone to the schedules that name none. One that has run by the server's clock stays that
// way, because its author may have allowed for that. zone is empty for a bundle that does not ask for it.
func SetTimeZones(ctx context.Context, c *cluster.Cluster, objects []*unstructured.Unstructured, zone string) (remarks []string, err error) {
	for _, o := range objects {
		if !timezone.Missing(o.Object) {
			continue
		}
		live, err := c.Get(ctx, o.GroupVersionKind(), o.GetNamespace(), o.GetName())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", cluster.RefOf(o), err)
		}
		keep := live != nil && timezone.Missing(live.Object)
		if o.GetKind() == "CronJob" {
			note, err := c.Site().Get(ctx, cluster.Ref{Version: "v1", Kind: "ConfigMap"}.GVK(), o.GetNamespace(), clockNotePrefix+o.GetName())
			if err != nil {
				return nil, fmt.Errorf("%s: %w", cluster.RefOf(o), err)
			}
			if keep && (note == nil || len(note.GetOwnerReferences()) == 0) {
				if err := noteServerClock(ctx, c, live); err != nil { // as for a quota, which must not fail an app that runs
					remarks = append(remarks, fmt.Sprintf("%s needs a timeZone to keep its hour in a restore: %v", cluster.RefOf(o), err))
				}
			}
			keep = keep || note != nil || (live != nil && zoneSetAtSite(o, live))
		}
		if !keep && zone != "" {
			timezone.Set(o.Object, zone)
		}
	}
	return remarks, nil
}

// noteServerClock names the CronJob as an owner, so that the note goes with it, but not as a controller, whose objects a
// backup leaves out.
func noteServerClock(ctx context.Context, c *cluster.Cluster, cronJob *unstructured.Unstructured) error {
	owner := metav1apply.OwnerReference().WithAPIVersion("batch/v1").WithKind("CronJob").WithName(cronJob.GetName()).WithUID(cronJob.GetUID())
	note := corev1apply.ConfigMap(clockNotePrefix+cronJob.GetName(), cronJob.GetNamespace()).WithOwnerReferences(owner)
	return c.Site().Client.Apply(ctx, note, client.ForceOwnership, client.FieldOwner(takeover.FieldManager))
}

// zoneSetAtSite reports whether somebody has given a CronJob a zone in a way that the agent leaves alone.
func zoneSetAtSite(wanted, live *unstructured.Unstructured) bool {
	path := pathOf([]string{"spec", "timeZone"})
	return !appliedFields(live).Has(path) && (controllerOwns(live, path) || cluster.Marked(whatOthersAdd, wanted, live))
}

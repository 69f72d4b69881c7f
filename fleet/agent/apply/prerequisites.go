package apply

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/retry"
)

// applyInTurn applies changes together. The dry run sees the cluster as the previous release has left it, so it may
// refuse an object that the whole release admits. Only then do the objects that admission reads go ahead.
func applyInTurn(ctx context.Context, c *cluster.Cluster, changes []change, p Policy, did *Result) error {
	remarks := len(did.Remarks)
	attempt := func() error {
		did.Remarks = did.Remarks[:remarks]
		return applyChanges(ctx, c, changes, did)
	}
	refusal := attempt()
	if becameNull(refusal) && emptyMaps(ctx, c, changes) == nil {
		refusal = attempt()
	}
	if !notAdmitted(refusal) {
		return refusal
	}
	changed, err := changeAdmission(ctx, c, changes, p, did)
	if err != nil || !changed {
		return refusal
	}
	// Admission reads caches, and a quota's status.
	for end := time.Now().Add(briefWait); notAdmitted(refusal) && time.Now().Before(end) && retry.Sleep(ctx, briefPoll); {
		refusal = attempt()
	}
	return refusal
}

func notAdmitted(err error) bool {
	if err == nil {
		return false
	}
	says := func(text string) bool { return strings.Contains(err.Error(), text) }
	return apierrors.IsForbidden(err) || says("denied request") || says("denied the request") || says("failed calling webhook")
}

// restricts reports whether an object sets limits to what the API server admits.
func restricts(r cluster.Ref) bool {
	return r.Group == "admissionregistration.k8s.io" || r.GroupKind() == "/ResourceQuota" || r.GroupKind() == "/LimitRange"
}

// changeAdmission applies the release's service accounts, its policies' parameters and its changes to existing limits,
// and deletes the limits that it drops. A new limit cannot help, and a new webhook would block its backend.
func changeAdmission(ctx context.Context, c *cluster.Cluster, changes []change, p Policy, did *Result) (changed bool, err error) {
	var ahead, dropped []*unstructured.Unstructured
	parameters := map[string]bool{}
	for _, ch := range changes {
		name, _, _ := unstructured.NestedString(ch.object.Object, "spec", "paramRef", "name")
		parameters[name] = parameters[name] || restricts(cluster.RefOf(ch.object))
	}
	for _, ch := range changes {
		r := cluster.RefOf(ch.object)
		parameter := parameters[r.Name] && !r.HasPods()
		if ch.stage == inPlace && (r.GroupKind() == "/ServiceAccount" || parameter || (ch.exists && restricts(r))) {
			ahead = append(ahead, ch.object)
		}
	}
	pruned, err := p.prunes()
	if err != nil {
		return false, err
	}
	for _, r := range pruned {
		if !restricts(r) {
			continue
		}
		live, err := c.Get(ctx, r.GVK(), r.Namespace, r.Name)
		if err != nil {
			return false, err
		}
		if live != nil {
			dropped = append(dropped, live)
		}
	}
	before := len(did.Changed)
	err = applyAll(ctx, c, ahead, did)
	if err == nil {
		err = displace(ctx, c, dropped)
	}
	return len(did.Changed) > before || len(dropped) > 0, err
}

// becameNull recognises a fault of server-side apply: a map that loses its last field turns into null, although the
// manifest asks for an empty map, and a custom resource's schema refuses that.
func becameNull(err error) bool {
	return apierrors.IsInvalid(err) && strings.Contains(err.Error(), `must be of type object: "null"`)
}

// emptyMaps removes the fields of those maps with a patch, which leaves the maps in place.
func emptyMaps(ctx context.Context, c *cluster.Cluster, changes []change) error {
	for _, ch := range changes {
		if !ch.exists || ch.stage != inPlace {
			continue
		}
		refusal := dryRun(ctx, c, ch.object)
		if !becameNull(refusal) {
			continue
		}
		var operations []patchOperation
		for _, cause := range statusCauses(refusal) {
			path := strings.Split(cause.Field, ".")
			fields, isMap, _ := unstructured.NestedMap(ch.object.Object, path...)
			if isMap && len(fields) == 0 && !slices.ContainsFunc(path, func(key string) bool { return strings.ContainsAny(key, "/~") }) {
				operations = append(operations, patchOperation{"replace", "/" + strings.Join(path, "/"), fields})
			}
		}
		if len(operations) == 0 {
			return refusal
		}
		body, err := json.Marshal(operations)
		if err == nil {
			err = c.Client.Patch(ctx, ch.object.DeepCopy(), client.RawPatch(types.JSONPatchType, body), client.FieldOwner(takeover.FieldManager))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

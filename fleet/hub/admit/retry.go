package admit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apiserver/pkg/warning"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/prose"
)

// onlyRetries reports whether a change of a rollout's spec is a retry and nothing else. Such a change must leave a halt
// the hub's own, which a fix lifts and a team may undo.
func onlyRetries(old, updated *unstructured.Unstructured, requested bool) bool {
	a, b := old.DeepCopy(), updated.DeepCopy()
	for _, o := range []*unstructured.Unstructured{a, b} {
		unstructured.RemoveNestedField(o.Object, "spec", "retries")
		unstructured.RemoveNestedField(o.Object, "spec", "reason")
	}
	return (requested || changesAny(old, updated, "retries")) && reflect.DeepEqual(a.Object["spec"], b.Object["spec"])
}

// keepReason leaves the reason of a retry to the audit log, because the rollout's reason explains a halt.
func keepReason(old, updated *unstructured.Unstructured) error {
	reason, found, _ := unstructured.NestedString(old.Object, "spec", "reason") // the schema refuses other types
	if !found {
		unstructured.RemoveNestedField(updated.Object, "spec", "reason")
		return nil
	}
	return unstructured.SetNestedField(updated.Object, reason, "spec", "reason")
}

// endsRetries reports whether a change stops a rollout. A user's hold of a halted rollout changes only the reason.
func endsRetries(old, updated *unstructured.Unstructured, steeredByUser bool) bool {
	hold, _, _ := unstructured.NestedBool(updated.Object, "spec", "hold") // the schema refuses other types
	undo, _, _ := unstructured.NestedString(updated.Object, "spec", "undo")
	if undo != "" {
		return changesAny(old, updated, "undo")
	}
	return hold && (changesAny(old, updated, "hold") || (steeredByUser && !changesAny(old, updated, "override", "promote")))
}

// admitRetries replaces the new entries of spec.retries by the sites that are to retry, with the hub's time. A region
// passes on its parent's request byHub, and may have nothing to retry.
func (p *Plugin) admitRetries(ctx context.Context, old, updated *unstructured.Unstructured, byHub, steered bool) error {
	before, _, _ := unstructured.NestedStringMap(old.Object, "spec", "retries") // was admitted here
	retries, _, err := unstructured.NestedStringMap(updated.Object, "spec", "retries")
	if err != nil {
		return fmt.Errorf("spec.retries must map sites to times: %w", err)
	}
	asked := slices.DeleteFunc(slices.Sorted(maps.Keys(retries)), func(key string) bool {
		at, known := before[key]
		return known && at == retries[key]
	})
	hold, _, _ := unstructured.NestedBool(updated.Object, "spec", "hold")
	state, _, _ := unstructured.NestedString(old.Object, "status", "state")
	ends := endsRetries(old, updated, steered && !byHub) || (len(asked) > 0 && hold && state != api.RolloutHalted && state != api.RolloutUndone)
	switch {
	case ends && len(asked) > 0 && !byHub:
		return errors.New("the rollout is held: resume it before a retry")
	case ends:
		unstructured.RemoveNestedField(updated.Object, "spec", "retries")
		return nil
	case len(asked) == 0:
		return nil
	}
	names, err := p.sitesToRetry(ctx, old.GetName(), asked, byHub)
	if err != nil {
		return err
	}
	at := requestTime(before, time.Now())
	if len(retries)+len(names) > api.MaxRetrySites { // makes room for the sites that an earlier request left out
		clear(retries)
	}
	for _, key := range slices.Concat(asked, names) {
		retries[key] = at
	}
	return unstructured.SetNestedStringMap(updated.Object, retries, "spec", "retries")
}

// requestTime is later than all earlier requests, because sites ignore any other.
func requestTime(earlier map[string]string, now time.Time) string {
	second := now.Unix()
	for _, text := range earlier {
		if at, err := time.Parse(time.RFC3339, text); err == nil {
			second = max(second, at.Unix()+1)
		}
	}
	return time.Unix(second, 0).UTC().Format(time.RFC3339)
}

// sitesToRetry resolves the keys of a request. It refuses a user's request that would have no effect.
func (p *Plugin) sitesToRetry(ctx context.Context, rollout string, asked []string, byHub bool) (names []string, err error) {
	all, err := p.Rollouts.List(ctx)
	if err != nil {
		return nil, err
	}
	r := assignment.New(all, "").Find(rollout)
	if r == nil {
		return nil, errors.New("the hub has not started this rollout")
	}
	refused, everywhere := map[string]error{}, slices.Contains(asked, api.RetryAll)
	for _, name := range asked {
		refused[name] = assignment.ErrNotAssigned // also for a site that does not exist, which a team must not learn
	}
	var tooOld []string
	err = p.Sites.VisitSeats(ctx, nil, func(s *sites.Seat) {
		_, named := refused[s.Site]
		if !named && !everywhere {
			return
		}
		switch err := r.CheckRetry(s, named); {
		case err == nil:
			names = append(names, s.Site)
			delete(refused, s.Site)
		case named:
			refused[s.Site] = err
		case errors.Is(err, assignment.ErrTooOldToRetry):
			tooOld = append(tooOld, s.Site)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("read the sites: %w", err)
	}
	for _, name := range asked {
		if name != api.RetryAll && refused[name] != nil {
			return nil, fmt.Errorf("site %.70q %w", name, refused[name])
		}
	}
	if everywhere && !byHub {
		err = p.explainOmissions(ctx, len(names), tooOld)
	}
	return names[:min(len(names), api.MaxRetrySites)], err
}

// explainOmissions warns of the sites that a request for all leaves out, and refuses a request that reaches none.
func (p *Plugin) explainOmissions(ctx context.Context, found int, tooOld []string) error {
	var old error
	if len(tooOld) > 0 {
		old = fmt.Errorf("%s %s %w", prose.Pick(len(tooOld), "site", "each of"), prose.Some(tooOld, 5), assignment.ErrTooOldToRetry)
	}
	all, _ := p.Sites.AllRemembered()
	switch {
	case slices.ContainsFunc(all, func(s *api.Site) bool { return sites.RegionOf(s) != "" }):
		warning.AddWarning(ctx, "", "regions retry at their own sites: "+
			"check with `atoll fleet rollout show --region NAME`")
	case found == 0:
		return cmp.Or(old, errors.New("no site has rolled this release back, or its retry is still running: see `atoll fleet rollout show`"))
	}
	if old != nil {
		warning.AddWarning(ctx, "", old.Error())
	}
	if found > api.MaxRetrySites {
		warning.AddWarning(ctx, "", fmt.Sprintf("a retry covers at most %d sites: repeat it once they are healthy", api.MaxRetrySites))
	}
	return nil
}

package adopt

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/retry"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/retention/podconfigs"
)

// Action is what the agent will do with an object.
type Action string

// The actions of a plan.
const (
	Create   Action = "create"
	TakeOver Action = "take over" // only labels and annotations change
	Change   Action = "change"    // taken over and changed, without a restart
	Restart  Action = "restart"   // pods are replaced or stopped
	Fail     Action = "fail"      // the cluster refuses the change, so the agent does not apply the app
	Skip     Action = "skip"
	Managed  Action = "managed" // by the agent already; releases change it
)

// Step is one line of a plan. It names fields and never shows their values, which may be secrets.
type Step struct {
	App    string   `json:"app"`
	Object string   `json:"object,omitempty"` // empty for a step about the whole app
	Action Action   `json:"action"`
	Notes  []string `json:"notes,omitempty"`

	object *unstructured.Unstructured
	exists bool
}

// Plan predicts the agent's first apply of apps, with dry runs against the cluster.
func (c *Cluster) Plan(ctx context.Context, apps []hubapi.AdoptedApp) ([]Step, error) {
	steps := []Step{}
	keepPods := map[string]bool{}
	for _, app := range apps {
		if app.Unfit != "" {
			steps = append(steps, Step{App: app.Name, Action: Skip, Notes: []string{app.Unfit}})
			continue
		}
		first := len(steps)
		for _, object := range app.Objects {
			step, err := c.planObject(ctx, app, object)
			if err != nil {
				return nil, c.explain(fmt.Errorf("plan app %s: %w", app.Name, err))
			}
			steps = append(steps, step)
		}
		takesOver := slices.ContainsFunc(steps[first:], func(s Step) bool { return s.exists && rolls(s.object) })
		if notes := appNotes(app); takesOver && len(notes) > 0 {
			steps = append(steps, Step{App: app.Name, Action: TakeOver, Notes: notes})
		}
		keepPods[app.Name] = app.KeepPods
	}
	restartReaders(steps, keepPods)
	return steps, nil
}

func appNotes(app hubapi.AdoptedApp) (notes []string) {
	if app.HasHooks {
		notes = append(notes, "the chart's upgrade hooks run, not its install hooks")
	}
	if app.RenderedAtSite {
		notes = append(notes, "the site renders this chart, and keeps the passwords that it has generated; this plan has placeholders for them, which count as changes")
	}
	return notes
}

func (c *Cluster) planObject(ctx context.Context, app hubapi.AdoptedApp, object wire.Manifest) (Step, error) {
	wanted, err := asApplied(object, app.Name)
	if err != nil {
		return Step{}, err
	}
	client, err := c.resource(wanted)
	step := Step{App: app.Name, Object: nameOf(wanted), Action: Create, object: wanted}
	if meta.IsNoMatchError(err) {
		step.Notes = []string{"the cluster has no " + wanted.GetAPIVersion() + " " + wanted.GetKind() + " yet"}
		return step, nil
	}
	if err != nil {
		return step, err
	}
	err = retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		live, err := client.Get(ctx, wanted.GetName(), metav1.GetOptions{})
		if err != nil {
			return ignoreNotFound(err)
		}
		if live.GetLabels()[takeover.LabelApp] != "" {
			step.Action = Managed
			return nil
		}
		step.exists, step.Action, step.Notes = true, TakeOver, otherManagers(live)
		switch {
		case marked(takeover.AnnotationDrift, "ignore", wanted, live):
			step.exists, step.Action, step.Notes = false, Skip, []string{"has " + takeover.AnnotationDrift + ": ignore"}
			return nil
		case secrets.IsEncrypted(object), secrets.HoldsVariable(object):
			step.Notes = append(step.Notes, "encrypted, so not compared: pods that read it restart if a value differs")
			return nil
		}
		if err := c.keepWhatRuns(ctx, wanted, live, app.Images); err != nil {
			return err
		}
		after, err := predict(ctx, client, wanted, live)
		if apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsInternalError(err) {
			step.refused(live, err)
			return nil
		}
		if err == nil {
			step.compare(live, after)
		}
		return err
	})
	return step, err
}

// refused explains a change that the API server does not accept in place.
func (s *Step) refused(live *unstructured.Unstructured, err error) {
	var fields []string
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok && status.Status().Details != nil {
		for _, cause := range status.Status().Details.Causes {
			if cause.Field != "" && !slices.Contains(fields, cause.Field) {
				fields = append(fields, cause.Field)
			}
		}
	}
	why := "the cluster refuses the change"
	if len(fields) > 0 {
		why += " of " + prose.Some(fields, 3)
	} else if s.object.GetKind() != "Secret" {
		why += ": " + wire.OneLine(err.Error())
	}
	s.Action = Fail
	if apierrors.IsInvalid(err) && (s.object.GetKind() == "Job" || marked(takeover.AnnotationForce, "enabled", s.object, live)) {
		s.Action, why = Restart, why+", so the object is deleted and created again"
	}
	s.Notes = append(s.Notes, why)
}

func (s *Step) compare(live, after *unstructured.Unstructured) {
	changed := differences("", content(live), content(after))
	if len(changed) == 0 {
		return
	}
	s.Action, s.Notes = Change, append(s.Notes, "differs in "+prose.Some(changed, 3))
	inTemplate := slices.ContainsFunc(changed, func(field string) bool { return strings.HasPrefix(field, "spec.template.") })
	before, _, _ := unstructured.NestedInt64(live.Object, "spec", "replicas")
	now, _, _ := unstructured.NestedInt64(after.Object, "spec", "replicas")
	if (rolls(live) && (inTemplate || now < before)) || live.GetKind() == "Pod" {
		s.Action = Restart
	}
}

// restartReaders marks the workloads that the agent rolls because their configuration changes, also in another app.
func restartReaders(steps []Step, keepPods map[string]bool) {
	for i := range steps {
		workload := &steps[i]
		if (!workload.exists && workload.Action != Managed) || !rolls(workload.object) ||
			keepPods[workload.App] || marked(takeover.AnnotationRestart, "false", workload.object) {
			continue
		}
		for _, config := range podconfigs.Of(workload.object) {
			name := path.Join(config.Kind, workload.object.GetNamespace(), config.Name)
			if slices.ContainsFunc(steps, func(s Step) bool { return s.Object == name && s.Action == Change }) {
				workload.Notes = append(workload.Notes, "reads "+name+", which changes")
				if workload.Action != Fail {
					workload.Action = Restart
				}
			}
		}
	}
}

// otherManagers names the deployment tools that would fight the agent over an object, or delete it.
func otherManagers(live *unstructured.Unstructured) (notes []string) {
	for _, e := range live.GetManagedFields() {
		note := ""
		switch m := e.Manager; {
		case m == "kustomize-controller", m == "helm-controller", m == "fleetagent", strings.HasPrefix(m, "argocd"):
			note = "also applied by " + m + ": suspend that first"
		case strings.HasPrefix(m, "deploy@"):
			note = "also applied from the manifests directory of K3s: add a .skip file there"
		case m == "helm":
			note = "installed by Helm: `helm uninstall` would delete it"
		}
		if note != "" && !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	return notes
}

func rolls(o *unstructured.Unstructured) bool {
	return o != nil && o.GroupVersionKind().Group == "apps" && slices.Contains([]string{"Deployment", "StatefulSet", "DaemonSet"}, o.GetKind())
}

func marked(key, value string, objects ...*unstructured.Unstructured) bool {
	return slices.ContainsFunc(objects, func(o *unstructured.Unstructured) bool {
		return strings.EqualFold(o.GetAnnotations()[key], value) || strings.EqualFold(o.GetLabels()[key], value)
	})
}

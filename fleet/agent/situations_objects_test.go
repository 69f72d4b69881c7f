package agent_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/ext"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

// outsideStep is what a person or a controller does at the site.
type outsideStep struct {
	Create, Apply, With wire.Manifest
	Patch, Delete       string // Kind/name
	As, Subresource     string
	// The API server loads admission policies once a second, so these two steps wait until a dry run meets one.
	AwaitMutated     *objectCheck // the creation of an object of the first release
	AwaitUndeletable string       // Kind/name
}

type objectCheck struct {
	Object string // Kind/name
	CEL    string
	Gone   bool
}

func kindAndName(o wire.Manifest) string {
	u := unstructured.Unstructured{Object: o}
	return u.GetKind() + "/" + u.GetName()
}

// placed returns a manifest without the namespace that charts sometimes give to a cluster-scoped object.
func placed(o wire.Manifest) *unstructured.Unstructured {
	u := (&unstructured.Unstructured{Object: o}).DeepCopy()
	if strings.HasPrefix(u.GetKind(), "Cluster") {
		u.SetNamespace("")
	}
	return u
}

func identity(o wire.Manifest) string {
	u := placed(o)
	return fmt.Sprint(u.GroupVersionKind().GroupKind(), "/", u.GetNamespace(), "/", u.GetName())
}

func withoutHooks(objects []wire.Manifest) []wire.Manifest {
	return slices.DeleteFunc(slices.Clone(objects), func(o wire.Manifest) bool {
		return (&unstructured.Unstructured{Object: o}).GetAnnotations()["helm.sh/hook"] != ""
	})
}

func (p *play) mentioned() []wire.Manifest {
	all := slices.Concat(p.To, p.From, []wire.Manifest{agenttest.Namespace(p.name), p.workload("Deployment", "marker", "", "")})
	for _, step := range slices.Concat(p.Before, p.Between, p.After) {
		all = append(all, step.Create, step.Apply)
	}
	return slices.DeleteFunc(all, func(o wire.Manifest) bool { return o == nil })
}

// named prefers a manifest whose object exists, since the API may serve only one of two versions.
func (p *play) named(name string) wire.Manifest {
	all := slices.DeleteFunc(p.mentioned(), func(o wire.Manifest) bool { return kindAndName(o) != name })
	if len(all) == 0 {
		p.t.Fatalf("the situation does not mention %s", name)
	}
	return all[max(0, slices.IndexFunc(all, func(o wire.Manifest) bool { return p.live(o) != nil }))]
}

func (p *play) do(steps []outsideStep) {
	for _, step := range steps {
		switch {
		case step.AwaitMutated != nil:
			p.awaitMutated(*step.AwaitMutated)
		case step.AwaitUndeletable != "":
			p.awaitUndeletable(step.AwaitUndeletable)
		default:
			var err error
			p.eventually(fmt.Sprintf("%+v", step), func() bool { // a new kind, or the object to patch, may be yet to come
				err = p.try(step)
				return !apierrors.IsNotFound(err)
			})
			checktest.NoError(p.t, err)
		}
	}
}

func (p *play) awaitMutated(c objectCheck) {
	o := p.From[slices.IndexFunc(p.From, func(o wire.Manifest) bool { return kindAndName(o) == c.Object })]
	client, _ := p.resource(o)
	p.eventually("a policy mutates "+c.Object, func() bool {
		admitted, err := client.Create(p.t.Context(), placed(o), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		return err == nil && c.failure(admitted) == nil
	})
}

func (p *play) awaitUndeletable(object string) {
	client, name := p.resource(p.named(object))
	p.eventually("a policy protects "+object, func() bool {
		return apierrors.IsInvalid(client.Delete(p.t.Context(), name, metav1.DeleteOptions{DryRun: []string{metav1.DryRunAll}}))
	})
}

func (p *play) try(step outsideStep) (err error) {
	ctx, manager := p.t.Context(), cmp.Or(step.As, "kubectl")
	switch {
	case step.Create != nil:
		client, _ := p.resource(step.Create)
		_, err = client.Create(ctx, &unstructured.Unstructured{Object: step.Create}, metav1.CreateOptions{FieldManager: manager})
	case step.Apply != nil:
		client, name := p.resource(step.Apply)
		_, err = client.Apply(ctx, name, &unstructured.Unstructured{Object: step.Apply}, metav1.ApplyOptions{FieldManager: manager, Force: true})
	case step.Patch != "":
		client, name := p.resource(p.named(step.Patch))
		subresources := slices.DeleteFunc([]string{step.Subresource}, func(s string) bool { return s == "" })
		body := checktest.Must(json.Marshal(step.With))
		_, err = client.Patch(ctx, name, types.MergePatchType, body, metav1.PatchOptions{FieldManager: manager}, subresources...)
	default:
		client, name := p.resource(p.named(step.Delete))
		err = client.Delete(ctx, name, metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationBackground)})
	}
	return err
}

func (p *play) uids() map[string]types.UID {
	uids := map[string]types.UID{}
	for _, o := range withoutHooks(slices.Concat(p.From, p.To)) {
		if live := p.live(o); live != nil && live.GetDeletionTimestamp() == nil {
			uids[identity(o)] = live.GetUID()
		}
	}
	return uids
}

func (p *play) versions() map[string]string {
	versions := map[string]string{}
	for _, o := range withoutHooks(p.To) {
		if live := p.live(o); live != nil {
			versions[identity(o)] = live.GetResourceVersion()
		}
	}
	return versions
}

// wantRelease checks what holds in every situation, after the site has gone from the objects of left to those of runs.
func (p *play) wantRelease(runs, left []wire.Manifest, uids map[string]types.UID) {
	p.t.Helper()
	for _, o := range withoutHooks(runs) {
		live, uid := p.live(placed(o).Object), uids[identity(o)]
		if live == nil {
			p.t.Errorf("%s is missing", kindAndName(o))
		} else if uid != "" && live.GetUID() != uid && !slices.Contains(p.Recreated, kindAndName(o)) {
			p.t.Errorf("%s was recreated", kindAndName(o))
		}
	}
	for _, o := range withoutHooks(left) {
		gone := func() bool { live := p.live(o); return live == nil || live.GetDeletionTimestamp() != nil }
		switch {
		case slices.ContainsFunc(runs, func(other wire.Manifest) bool { return identity(other) == identity(o) }):
		case !slices.Contains(p.Stays, kindAndName(o)):
			p.eventually(kindAndName(o)+" is deleted", gone)
		case uids[identity(o)] != "" && gone():
			p.t.Errorf("%s was deleted", kindAndName(o))
		}
	}
}

var celEnv = sync.OnceValue(func() *cel.Env {
	return checktest.Must(cel.NewEnv(cel.Variable("object", cel.DynType), ext.Strings(), cel.CrossTypeNumericComparisons(true)))
})

// failure returns why a check does not hold for an object, which is nil if there is none.
func (c objectCheck) failure(live *unstructured.Unstructured) error {
	if c.Gone != (live == nil) {
		return fmt.Errorf("%s exists: %t", c.Object, live != nil)
	}
	if c.CEL == "" {
		return nil
	}
	tree, issues := celEnv().Compile(c.CEL)
	if issues.Err() != nil {
		return issues.Err()
	}
	result, _, err := checktest.Must(celEnv().Program(tree)).Eval(map[string]any{"object": live.Object})
	if err == nil && result.Value() == true {
		return nil
	}
	shown := live.DeepCopy()
	shown.SetManagedFields(nil)
	return fmt.Errorf("not %s (%v): %.1500s", c.CEL, err, checktest.Must(shown.MarshalJSON()))
}

func (p *play) check(checks []objectCheck) {
	p.t.Helper()
	for _, c := range checks {
		var last error
		p.t.Cleanup(func() { checktest.NoError(p.t, last) })
		p.eventually(c.Object+" "+c.CEL, func() bool {
			last = c.failure(p.live(p.named(c.Object)))
			return last == nil
		})
	}
}

func (p *play) watchAlways() (stop func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var watching sync.WaitGroup
	for _, c := range p.Always {
		client, name := p.resource(p.named(c.Object))
		w, err := client.Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + name})
		checktest.NoError(p.t, err)
		watching.Go(func() {
			for event := range w.ResultChan() {
				live, ok := event.Object.(*unstructured.Unstructured)
				if !ok || event.Type == watch.Error {
					continue
				}
				if event.Type == watch.Deleted {
					live = nil
				}
				err := c.failure(live)
				if err != nil {
					p.t.Errorf("on the way: %v", err)
				}
			}
		})
	}
	stop = func() { cancel(); watching.Wait() }
	p.t.Cleanup(stop)
	return stop
}

// removeAll leaves the shared API server without the situation's webhooks, kinds and workloads.
func (p *play) removeAll() {
	ctx := context.Background()
	for _, o := range p.mentioned() {
		client, name := p.resource(o)
		// Most objects have no finalizer, and many are gone already.
		_, _ = client.Patch(ctx, name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{})
		if kindAndName(o) != "Namespace/"+p.name { // deleting a namespace lists every kind, which takes a second
			_ = client.Delete(ctx, name, metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationBackground)})
		}
	}
}

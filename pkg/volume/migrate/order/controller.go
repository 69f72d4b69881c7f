package order

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/migrate"
)

const (
	interval    = 2 * time.Second
	passTimeout = 30 * time.Second
)

// Controller is the leader's work. Postponed answers on any server.
type Controller struct {
	Orders dynamic.Interface
	Client kubernetes.Interface
	// Local is migrate.LocalByDefault. It is nil at a site without the class automatic.
	Local func(context.Context, []corev1.PersistentVolumeClaim) ([]corev1.PersistentVolumeClaim, error)
	// Gate says why the site may not stop an app now, or returns "". labels are those of the order.
	Gate func(ctx context.Context, labels map[string]string) string
	Log  *slog.Logger
}

// Run works until ctx ends. Without an unfinished order it has one watch and no timer.
func (c *Controller) Run(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	wake := func(any) { loop.Wake(changed) }
	informer := dynamicinformer.NewFilteredDynamicInformer(c.Orders, resource(), "", 0, nil, nil).Informer()
	if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: wake, UpdateFunc: func(_, now any) { wake(now) }, DeleteFunc: wake}); err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { informer.RunWithContext(ctx) })
	for said := ""; ; {
		var again <-chan time.Time
		done, err := c.Reconcile(ctx)
		if !done || err != nil {
			again = time.After(interval)
		}
		if err != nil && ctx.Err() == nil && !apierrors.IsConflict(err) && err.Error() != said {
			said = err.Error()
			c.Log.Warn("volume migration delayed, trying again", "err", err)
		}
		if !loop.WaitUntil(ctx, changed, again) {
			return nil
		}
	}
}

// Postponed says why the app of an ordered move must keep running, or returns "".
func (c *Controller) Postponed(ctx context.Context) string {
	live, err := c.Orders.Resource(resource()).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return "its VolumeMigration cannot be read: " + err.Error()
	}
	return c.Gate(ctx, live.GetLabels())
}

// Reconcile takes one step, and reports whether nothing is left to do.
func (c *Controller) Reconcile(ctx context.Context) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	orders := c.Orders.Resource(resource())
	live, err := orders.Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return true, c.withdraw(ctx)
	} else if err != nil {
		return false, fmt.Errorf("read the VolumeMigration: %w", err)
	}
	var o volumeMigration
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, &o); err != nil || o.done() {
		return true, err
	}
	before := o.Status
	before.Conditions = slices.Clone(before.Conditions)
	if err := c.advance(ctx, &o); err != nil || reflect.DeepEqual(before, o.Status) {
		return false, err
	}
	content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&o.Status)
	if err == nil {
		err = unstructured.SetNestedMap(live.Object, content, "status")
	}
	if err == nil {
		_, err = orders.UpdateStatus(ctx, live, metav1.UpdateOptions{})
	}
	return false, err
}

func (c *Controller) advance(ctx context.Context, o *volumeMigration) error {
	if o.Status.Moving == nil {
		return c.choose(ctx, o)
	}
	p, err := c.read(ctx, *o.Status.Moving)
	if err != nil {
		return err
	}
	s, text := p.assess(time.Now())
	if s == migrated || (s == failed && p.Generation != o.Generation) { // a new order is a new attempt
		o.Status.Moving = nil
		return c.choose(ctx, o)
	}
	if s == migrating && p.untouched() {
		if reason := c.Gate(ctx, o.Labels); reason != "" {
			s, text = postponed, p.String()+" waits: "+reason
		} else if p.claim.Annotations[claims.MigrateTo] == "" && p.volume.Annotations[claims.MigrationPlan] == "" {
			err = c.mark(ctx, p.claim, fmt.Sprintf("%q", api.AutomaticClass), `"true"`)
		}
	}
	o.set(s, text)
	return err
}

// choose only names the next claim. It is requested once the status is stored, so a new leader knows of every move.
func (c *Controller) choose(ctx context.Context, o *volumeMigration) error {
	if c.Local == nil {
		o.set(migrated, "the site has no class "+api.AutomaticClass+", so its claims stay as they are")
		return nil
	}
	all, err := c.Client.CoreV1().PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the claims: %w", err)
	}
	local, err := c.Local(ctx, all.Items)
	if err != nil {
		return err
	}
	if len(local) == 0 {
		o.set(migrated, "no claim is local by default")
		return nil
	}
	p, err := c.read(ctx, moving{Namespace: local[0].Namespace, Claim: local[0].Name, Volume: local[0].Spec.VolumeName, Generation: o.Generation})
	if err != nil {
		return err
	}
	if p.volume != nil && p.volume.Annotations[migrate.Failed] != "" && p.volume.Annotations[claims.MigrationPlan] == "" {
		delete(p.volume.Annotations, migrate.Failed)
		if _, err := c.Client.CoreV1().PersistentVolumes().Update(ctx, p.volume, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("forget the failure of %s: %w", p, err)
		}
	}
	p.WasReady = slices.ContainsFunc(p.pods, isReady)
	o.Status.Moving = &p.moving
	o.set(migrating, p.String()+" is next")
	return nil
}

func (c *Controller) read(ctx context.Context, m moving) (progress, error) {
	p, core := progress{moving: m}, c.Client.CoreV1()
	// The volume comes last, since its annotations explain a claim that is gone.
	if claim, err := core.PersistentVolumeClaims(m.Namespace).Get(ctx, m.Claim, metav1.GetOptions{}); err == nil {
		p.claim = claim
	} else if !apierrors.IsNotFound(err) {
		return p, fmt.Errorf("read %s: %w", m, err)
	}
	if volume, err := core.PersistentVolumes().Get(ctx, m.Volume, metav1.GetOptions{}); err == nil {
		p.volume = volume
	} else if !apierrors.IsNotFound(err) {
		return p, fmt.Errorf("read volume %s: %w", m.Volume, err)
	}
	pods, err := core.Pods(m.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return p, fmt.Errorf("list pods: %w", err)
	}
	p.pods = slices.DeleteFunc(pods.Items, func(pod corev1.Pod) bool {
		return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed || !slices.Contains(claims.ClaimsOf(&pod), m.Claim)
	})
	return p, nil
}

func (c *Controller) withdraw(ctx context.Context) error {
	all, err := c.Client.CoreV1().PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list the claims: %w", err)
	}
	for _, claim := range all.Items {
		if claim.Annotations[migrate.Ordered] == "" {
			continue
		}
		if err := c.mark(ctx, &claim, "null", "null"); err != nil {
			return err
		}
	}
	return nil
}

// mark sets the two annotations of an ordered move to JSON values, unless the claim has changed.
func (c *Controller) mark(ctx context.Context, claim *corev1.PersistentVolumeClaim, class, ordered string) error {
	patch := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q,"annotations":{%q:%s,%q:%s}}}`, claim.ResourceVersion, claims.MigrateTo, class, migrate.Ordered, ordered)
	_, err := c.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).Patch(ctx, claim.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: "atoll-migration"})
	if err != nil {
		return fmt.Errorf("annotate claim %s/%s: %w", claim.Namespace, claim.Name, err)
	}
	return nil
}

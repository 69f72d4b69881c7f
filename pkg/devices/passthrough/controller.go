package passthrough

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	controllerInterval = 2 * time.Second
	managedByLabel     = "app.kubernetes.io/managed-by"
)

// Controller keeps a DeviceClass for each class of the SiteSettings, and explains why pods wait for devices. It needs
// to run on one server only; several at once write the same.
type Controller struct {
	Classes func() []settings.DeviceClass
	Client  kubernetes.Interface
	Pods    corelisters.PodLister
	Nodes   corelisters.NodeLister
	Log     *slog.Logger

	mu        sync.Mutex
	conflicts []error
}

// Problems lists the classes whose name another driver's DeviceClass has.
func (c *Controller) Problems() []error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conflicts
}

func (c *Controller) setConflicts(conflicts []error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conflicts = conflicts
}

// Run reconciles until ctx ends. Without a class it removes what earlier classes have left, and then sends no request.
func (c *Controller) Run(ctx context.Context) error {
	defer c.setConflicts(nil)
	idle, failures := false, 0
	for range loop.NowAndEvery(ctx, controllerInterval) {
		classes := c.Classes()
		if idle && len(classes) == 0 {
			continue
		}
		err := c.reconcile(ctx, classes)
		idle = err == nil && len(classes) == 0
		if failures++; err == nil {
			failures = 0
		} else if failures == 15 { // once for each lasting failure
			c.Log.Warn("device classes not reconciled", "err", err)
		}
	}
	return nil
}

func (c *Controller) reconcile(ctx context.Context, classes []settings.DeviceClass) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return errors.Join(c.reconcileClasses(ctx, classes), c.explainPods(ctx, classes))
}

// cached reads from the API server's cache, which costs the datastore nothing.
func cached() metav1.ListOptions { return metav1.ListOptions{ResourceVersion: "0"} }

func (c *Controller) reconcileClasses(ctx context.Context, classes []settings.DeviceClass) error {
	api := c.Client.ResourceV1().DeviceClasses()
	list, err := api.List(ctx, cached())
	if err != nil {
		return fmt.Errorf("list DeviceClasses: %w", err)
	}
	var errs, conflicts []error
	missing := slices.Clone(classes)
	for i := range list.Items {
		have := &list.Items[i]
		wanted := len(missing)
		missing = slices.DeleteFunc(missing, func(class settings.DeviceClass) bool { return class.Name == have.Name })
		switch ours, named := have.Labels[managedByLabel] == driverName, len(missing) < wanted; {
		case !ours && named:
			err := fmt.Errorf("device class %s is not in force, because another DeviceClass has that name", have.Name)
			conflicts = append(conflicts, remedy.Wrap(err, "rename the class in the SiteSettings, or delete that DeviceClass"))
		case ours && !named:
			errs = append(errs, api.Delete(ctx, have.Name, *metav1.NewRVDeletionPrecondition(have.ResourceVersion)))
		case ours && !equality.Semantic.DeepEqual(have.Spec, classSpec(have.Name)):
			have.Spec = classSpec(have.Name)
			_, err := api.Update(ctx, have, metav1.UpdateOptions{})
			errs = append(errs, err)
		}
	}
	c.setConflicts(conflicts)
	for _, class := range missing {
		meta := metav1.ObjectMeta{Name: class.Name, Labels: map[string]string{managedByLabel: driverName}}
		_, err := api.Create(ctx, &resourceapi.DeviceClass{ObjectMeta: meta, Spec: classSpec(class.Name)}, metav1.CreateOptions{})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func classSpec(name string) resourceapi.DeviceClassSpec {
	expression := fmt.Sprintf("device.driver == %q && device.attributes[%[1]q].%s == %q", driverName, classAttribute, name)
	return resourceapi.DeviceClassSpec{
		Selectors: []resourceapi.DeviceSelector{{CEL: &resourceapi.CELDeviceSelector{Expression: expression}}},
	}
}

package kubeminor

import (
	"context"
	"errors"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/atollhq/atoll/internal/contract/confirm"
)

// Period returns the trial period that the site's ClusterVersion asks for, or why the ClusterVersion allows no
// confirmation. api is nil at a site that cannot have a ClusterVersion.
func Period(ctx context.Context, api dynamic.Interface) (time.Duration, error) {
	if api == nil {
		return confirm.DefaultPeriod, nil
	}
	versions := schema.GroupVersionResource{Group: "atoll.dev", Version: "v1", Resource: "clusterversions"}
	o, err := api.Resource(versions).Get(ctx, "atoll", metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return confirm.DefaultPeriod, nil
	} else if err != nil {
		return 0, fmt.Errorf("read the ClusterVersion: %w", err)
	}
	var v struct {
		Status struct {
			Conditions []metav1.Condition `json:"conditions"`
		} `json:"status"`
	}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &v); err != nil {
		return 0, fmt.Errorf("decode the ClusterVersion: %w", err)
	}
	ready := meta.FindStatusCondition(v.Status.Conditions, "Ready")
	if ready == nil || ready.Status != metav1.ConditionTrue || ready.ObservedGeneration != o.GetGeneration() {
		return 0, errors.New("the ClusterVersion is not ready")
	}
	period, err := confirm.Period(o.GetAnnotations()[confirm.Annotation])
	if err != nil {
		return 0, fmt.Errorf("the ClusterVersion's annotation %s: %w", confirm.Annotation, err)
	}
	return period, nil
}

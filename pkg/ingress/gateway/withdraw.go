package gateway

import (
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const reasonDisabled = "Disabled"

// Withdraw marks atoll's Gateways as not programmed, for a site that has turned the ingress controller off. Otherwise they
// would still look served. The source needs Config.Write, with the right to list Gateways.
func (s *Source) Withdraw(ctx context.Context) error {
	resource := schema.GroupVersionResource{Group: gatewayv1.GroupName, Version: "v1", Resource: "gateways"}
	list, err := s.write.Resource(resource).List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list Gateways: %w", err)
	}
	var errs []error
	for _, item := range list.Items {
		var g gatewayv1.Gateway
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(item.Object, &g); err != nil {
			continue // atoll has never served it
		}
		// Only atoll writes this condition, and a change of class makes it outdated.
		own := meta.FindStatusCondition(g.Status.Conditions, conditionNodeAddresses)
		if own == nil || own.ObservedGeneration != g.Generation || own.Reason == reasonDisabled {
			continue
		}
		c := edit(g.Status.Conditions, &g, metav1.Now())
		for _, name := range []string{programmed, conditionNodeAddresses} {
			c.set(name, metav1.ConditionFalse, reasonDisabled, "the site runs with --disable ingress")
		}
		errs = append(errs, s.patchStatus(ctx, resource, statusUpdate{kindGateway, &g, gatewayv1.GatewayStatus{Conditions: c.list}}))
	}
	return errors.Join(errs...)
}

package sitectl

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/internal/remedy"
)

const labelImport = serviceimport.Label

// derive makes a Service and its EndpointSlice lead to the listeners for one site.
func (m *importer) derive(ctx context.Context, p *plan, source mcs.Source) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	service, slice := m.derived(p, source)
	err := m.view.putService(ctx, service)
	if err == nil {
		err = m.view.putSlice(ctx, slice)
	}
	if err != nil {
		return fmt.Errorf("set up Service %s/%s: %w", p.Namespace, source.Service, err)
	}
	return nil
}

func (m *importer) derived(p *plan, source mcs.Source) (*corev1.Service, *discoveryv1.EndpointSlice) {
	meta := metav1.ObjectMeta{
		Namespace: p.Namespace, Name: source.Service, Labels: map[string]string{labelImport: p.Name},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: p.APIVersion, Kind: mcsv1.ServiceImportKindName, Name: p.Name, UID: p.UID}},
	}
	service := &corev1.Service{ObjectMeta: *meta.DeepCopy()}
	meta.Labels[discoveryv1.LabelServiceName], meta.Labels[discoveryv1.LabelManagedBy] = source.Service, mcs.FieldManager
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta: meta, AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints: []discoveryv1.Endpoint{{
			Addresses: []string{m.address.String()}, NodeName: &m.cfg.Node, Conditions: discoveryv1.EndpointConditions{Ready: new(true)},
		}},
	}
	for _, port := range p.Spec.Ports {
		service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{
			Name: port.Name, Protocol: corev1.ProtocolTCP, AppProtocol: port.AppProtocol, Port: port.Port, TargetPort: intstr.FromInt32(port.Port),
		})
		slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{
			Name: &port.Name, Protocol: new(corev1.ProtocolTCP), Port: new(m.listeners[p.target(source, port)].port()),
		})
	}
	return service, slice
}

func (v *view) putService(ctx context.Context, want *corev1.Service) (err error) {
	client := v.core.Services(want.Namespace)
	switch have := cached[corev1.Service](v.services, want.Namespace, want.Name); {
	case have == nil:
		if _, err = client.Create(ctx, want, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
			return err
		}
		// The cache lags. The EndpointSlice must not be attached to somebody else's Service meanwhile.
		if have, err = client.Get(ctx, want.Name, metav1.GetOptions{}); err != nil {
			return err
		}
		return checkOwner(have, want)
	case checkOwner(have, want) != nil:
		return checkOwner(have, want)
	case !equality.Semantic.DeepEqual(have.Spec.Ports, want.Spec.Ports) || !sameOwner(have, want):
		next := have.DeepCopy()
		next.OwnerReferences, next.Spec.Ports, next.Spec.Type = want.OwnerReferences, want.Spec.Ports, corev1.ServiceTypeClusterIP
		_, err = client.Update(ctx, next, metav1.UpdateOptions{})
	}
	return unlessStale(err)
}

func (v *view) putSlice(ctx context.Context, want *discoveryv1.EndpointSlice) (err error) {
	client := v.discovery.EndpointSlices(want.Namespace)
	switch have := cached[discoveryv1.EndpointSlice](v.slices, want.Namespace, want.Name); {
	case have == nil:
		if _, err = client.Create(ctx, want, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
			return err
		}
		if have, err = client.Get(ctx, want.Name, metav1.GetOptions{}); err != nil {
			return err
		}
		return checkOwner(have, want)
	case !equality.Semantic.DeepEqual(have.Ports, want.Ports) || !equality.Semantic.DeepEqual(have.Endpoints, want.Endpoints) ||
		!sameOwner(have, want):
		want.ResourceVersion = have.ResourceVersion
		_, err = client.Update(ctx, want, metav1.UpdateOptions{})
	}
	return unlessStale(err)
}

func checkOwner(have, want metav1.Object) error {
	if have.GetLabels()[labelImport] != want.GetLabels()[labelImport] {
		return remedy.Wrap(errors.New("another object has that name"), "rename or delete it")
	}
	return nil
}

// sameOwner is false after an import was deleted and created again.
func sameOwner(have, want metav1.Object) bool {
	return equality.Semantic.DeepEqual(have.GetOwnerReferences(), want.GetOwnerReferences())
}

// unlessStale drops the errors that come from a lagging cache: its next event brings another reconcile.
func unlessStale(err error) error {
	if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// deleteUnwanted deletes the derived objects that no import needs.
func (m *importer) deleteUnwanted(ctx context.Context, plans []*plan) error {
	wanted := map[[3]string]bool{}
	for _, p := range plans {
		for _, s := range p.services() {
			wanted[[3]string{p.Namespace, p.Name, s.Service}] = true
		}
	}
	for _, item := range append(m.view.slices.GetStore().List(), m.view.services.GetStore().List()...) {
		o, _ := item.(metav1.Object)
		owner := o.GetLabels()[labelImport]
		if owner == "" || wanted[[3]string{o.GetNamespace(), owner, o.GetName()}] {
			continue
		}
		remove := m.view.discovery.EndpointSlices(o.GetNamespace()).Delete
		if _, is := item.(*corev1.Service); is {
			remove = m.view.core.Services(o.GetNamespace()).Delete
		}
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		err := unlessStale(remove(ctx, o.GetName(), *metav1.NewPreconditionDeleteOptions(string(o.GetUID()))))
		cancel()
		if err != nil {
			return fmt.Errorf("delete %s/%s of a former import: %w", o.GetNamespace(), o.GetName(), err)
		}
	}
	return nil
}

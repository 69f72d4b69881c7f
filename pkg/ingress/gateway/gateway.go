// Package gateway implements Gateway API as a source of the ingress controller.
//
// Every node watches GatewayClasses, Gateways, HTTPRoutes, GRPCRoutes and ReferenceGrants, and translates them into one
// frontend per Gateway. The translation is pure and needs no write, so nodes keep serving without quorum. Only the leader
// writes status. While the CRDs are absent (see package crd), the package keeps one watch, on the names of CRDs.
package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/pkg/ingress/source"
)

const (
	// ControllerName selects atoll in a GatewayClass.
	ControllerName = "atoll.dev/gateway"
	// ClassName is the GatewayClass that the leader creates once the CRDs exist.
	ClassName = "atoll"

	fieldManager = "atoll-gateway"
)

const (
	kindGatewayClass   gatewayv1.Kind = "GatewayClass"
	kindGateway        gatewayv1.Kind = "Gateway"
	kindHTTPRoute      gatewayv1.Kind = "HTTPRoute"
	kindGRPCRoute      gatewayv1.Kind = "GRPCRoute"
	kindReferenceGrant gatewayv1.Kind = "ReferenceGrant"
)

// Config is how the source reaches the API.
type Config struct {
	Read  *rest.Config // may list and watch namespaces, CRDs and the Gateway API kinds, and get those kinds' CRDs
	Write *rest.Config // may patch status and create GatewayClasses; nil on a node that never leads
	Log   *slog.Logger
}

// Source implements source.Source.
type Source struct {
	read, write  dynamic.Interface
	metadata     metadata.Interface
	log          *slog.Logger
	syncPatience time.Duration
	current      atomic.Pointer[watches] // the newest watches that have synced
}

// New returns a source. It sends no request.
func New(cfg Config) (*Source, error) {
	s := &Source{log: cfg.Log, syncPatience: time.Minute}
	var readErr, metadataErr, writeErr error
	s.read, readErr = dynamic.NewForConfig(cfg.Read)
	s.metadata, metadataErr = metadata.NewForConfig(cfg.Read)
	if cfg.Write != nil {
		write := rest.CopyConfig(cfg.Write)
		write.QPS, write.Burst = 50, 100 // a new Gateway changes the status of all its routes at once
		s.write, writeErr = dynamic.NewForConfig(write)
	}
	if err := errors.Join(readErr, metadataErr, writeErr); err != nil {
		return nil, fmt.Errorf("create the Gateway API clients: %w", err)
	}
	return s, nil
}

// Translate implements source.Source.
func (s *Source) Translate(resolver source.Resolver) source.Translation {
	w := s.current.Load()
	if w == nil || len(w.resources) == 0 {
		return source.Translation{}
	}
	in := w.objects()
	m := translate(in, resolver)
	t := source.Translation{Frontends: m.frontends()}
	if s.write == nil {
		return t
	}
	t.WriteStatus = func(ctx context.Context, exposures map[string]source.Exposure) error {
		var errs []error
		if !slices.ContainsFunc(in.classes, func(c *gatewayv1.GatewayClass) bool { return c.Name == ClassName }) {
			errs = append(errs, s.createClass(ctx, w.resources[kindGatewayClass]))
		}
		for _, u := range m.statusUpdates(exposures, metav1.Now()) {
			errs = append(errs, s.patchStatus(ctx, w.resources[u.kind], u))
		}
		return errors.Join(errs...)
	}
	return t
}

func (s *Source) createClass(ctx context.Context, resource schema.GroupVersionResource) error {
	object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&gatewayv1.GatewayClass{
		TypeMeta:   metav1.TypeMeta{APIVersion: resource.GroupVersion().String(), Kind: string(kindGatewayClass)},
		ObjectMeta: metav1.ObjectMeta{Name: ClassName},
		Spec:       gatewayv1.GatewayClassSpec{ControllerName: ControllerName, Description: ptr.To("The proxy that is built into atoll")},
	})
	if err == nil {
		_, err = s.write.Resource(resource).Create(ctx, &unstructured.Unstructured{Object: object}, metav1.CreateOptions{FieldManager: fieldManager})
	}
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create GatewayClass %s: %w", ClassName, err)
	}
	return nil
}

// patchStatus replaces the status of the translated version of an object only, so that another controller's entries
// are never lost. After a conflict, the watch delivers the newer version and another translation follows.
func (s *Source) patchStatus(ctx context.Context, resource schema.GroupVersionResource, u statusUpdate) error {
	type operation struct {
		Op    string `json:"op"`
		Path  string `json:"path"`
		Value any    `json:"value"`
	}
	patch, err := json.Marshal([]operation{
		{"replace", "/metadata/resourceVersion", u.object.GetResourceVersion()},
		{"add", "/status", u.status},
	})
	if err == nil {
		_, err = s.write.Resource(resource).Namespace(u.object.GetNamespace()).
			Patch(ctx, u.object.GetName(), types.JSONPatchType, patch, metav1.PatchOptions{FieldManager: fieldManager}, "status")
	}
	if err != nil && !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write the status of %s %s: %w", u.kind, nameOf(u.object), err)
	}
	return nil
}

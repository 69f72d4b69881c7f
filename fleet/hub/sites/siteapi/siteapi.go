// Package siteapi serves the sites of package sites as a resource of the hub's API: get, list with limit and continue, label and field
// selectors, watch, tables, create, update, every kind of patch, delete, and status as a subresource. What they say of their apps is a second
// resource, which can only be read.
//
// Authentication, RBAC, audit, admission, field ownership and discovery are the API server's; here is only what lies below them. Objects
// are the same Go structs inside and outside, so nothing is converted. Pages of a list are not one snapshot: a site that changes
// meanwhile may be in a later page in its new state, and a watch from the list's version tells it again.
package siteapi

//go:generate ./generate.sh

import (
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/registry/rest"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Scheme returns the types of the group, as they are on the wire and inside.
func Scheme() (*runtime.Scheme, error) {
	scheme := runtime.NewScheme()
	internal := schema.GroupVersion{Group: api.InventoryVersion.Group, Version: runtime.APIVersionInternal}
	for _, gv := range []schema.GroupVersion{api.InventoryVersion, internal} {
		scheme.AddKnownTypes(gv, &api.Site{}, &api.SiteList{}, &api.AppReport{}, &api.AppReportList{})
	}
	metav1.AddToGroupVersion(scheme, api.InventoryVersion)
	// Options of requests are looked up under the version that is served in every group.
	metav1.AddToGroupVersion(scheme, schema.GroupVersion{Version: "v1"})
	if err := metainternal.AddToScheme(scheme); err != nil {
		return nil, err
	}
	err := scheme.AddFieldLabelConversionFunc(api.InventoryVersion.WithKind("Site"), func(label, value string) (string, string, error) {
		if _, known := fields[label]; !known {
			return "", "", fmt.Errorf("sites cannot be selected by the field %q", label)
		}
		return label, value, nil
	})
	if err != nil {
		return nil, err
	}
	return scheme, scheme.SetVersionPriority(api.InventoryVersion)
}

// fields are those that a field selector may name.
var fields = map[string]func(*api.Site) string{
	"metadata.name":  func(s *api.Site) string { return s.Name },
	"status.phase":   func(s *api.Site) string { return string(s.Status.Phase) },
	"status.current": func(s *api.Site) string { return s.Status.Current },
	"status.desired": func(s *api.Site) string { return s.Status.Desired },
	"status.hub":     func(s *api.Site) string { return s.Status.Hub },
}

// Group returns the API group that serves the sites of a store, with its scheme. rules bound what people see and change; nil bounds nobody.
func Group(store *sites.Store, rules *access.Rules) (*runtime.Scheme, *genericapiserver.APIGroupInfo, error) {
	return CheckedGroup(store, rules, nil)
}

// EditCheck may refuse a change of an existing site, with an API error. It must not modify either site.
type EditCheck func(ctx context.Context, old, updated *api.Site) error

// CheckedGroup is Group with a further check of edits, which may be nil.
func CheckedGroup(store *sites.Store, rules *access.Rules, check EditCheck) (*runtime.Scheme, *genericapiserver.APIGroupInfo, error) {
	scheme, err := Scheme()
	if err != nil {
		return nil, nil, err
	}
	codecs := serializer.NewCodecFactory(scheme)
	info := genericapiserver.NewDefaultAPIGroupInfo(api.InventoryVersion.Group, scheme, runtime.NewParameterCodec(scheme), codecs)
	main := &storage{store: store, strategy: strategy{}, guard: guard{rules}, check: check}
	info.VersionedResourcesStorageMap[api.InventoryVersion.Version] = map[string]rest.Storage{
		"sites":        main,
		"sites/status": &statusStorage{main},
		"appreports":   &reports{main},
	}
	return scheme, &info, nil
}

// asAPI turns an error of the store into one that clients understand.
func asAPI(err error, name string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, sites.ErrNotFound):
		return apierrors.NewNotFound(api.SiteResource, name)
	case errors.Is(err, sites.ErrExists):
		return apierrors.NewAlreadyExists(api.SiteResource, name)
	case errors.Is(err, sites.ErrConflict):
		return apierrors.NewConflict(api.SiteResource, name, errors.New("the site has been changed; apply your change to its latest state"))
	case errors.Is(err, sites.ErrExpired):
		return apierrors.NewResourceExpired("changes since that version are no longer known; list again")
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return apierrors.NewTimeoutError("the database did not answer in time", 1)
	}
	return err
}

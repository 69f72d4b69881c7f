package siteapi_test

import (
	"context"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/registry/rest"

	"github.com/atollhq/atoll/fleet/api"
)

func TestTheLastFinalizerGoesBesideAnotherWriter(t *testing.T) {
	s, store := storage(t)
	ctx, site := t.Context(), &api.Site{ObjectMeta: metav1.ObjectMeta{Name: "store-1", Finalizers: []string{"test.atoll.dev/keep"}}}
	if _, err := s.Create(ctx, site, nil, &metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.Delete(ctx, site.Name, nil, &metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	overtaken := false
	patch := func(ctx context.Context, _, old runtime.Object) (_ runtime.Object, err error) {
		site := old.(*api.Site)
		if !overtaken {
			other := site.DeepCopy()
			other.Labels, overtaken = map[string]string{"by": "another"}, true
			_, err = store.Update(ctx, other)
		}
		site.Finalizers = nil
		return site, err
	}
	if _, _, err := s.Update(ctx, site.Name, rest.DefaultUpdatedObjectInfo(nil, patch), nil, nil, false, &metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Get(ctx, site.Name, &metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("the site is still there: %v", err)
	}
}

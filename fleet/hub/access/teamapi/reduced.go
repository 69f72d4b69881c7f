package teamapi

import (
	"net/http"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// list reads a team's objects of a kind whose list the API server cannot limit.
func (f Front) list(r *http.Request, info *request.RequestInfo, scope access.Scope) (runtime.Object, error) {
	var options metav1.ListOptions
	if err := metav1.Convert_url_Values_To_v1_ListOptions(new(r.URL.Query()), &options, nil); err != nil {
		return nil, err
	}
	if namedAsTeam(info.Resource) {
		options.Limit = 0 // a continue token would name another team's object
	} else {
		options.LabelSelector = selectOwn(options.LabelSelector, scope)
	}
	list, err := f.Objects.Resource(api.GroupVersion.WithResource(info.Resource)).List(r.Context(), options)
	if err != nil {
		return nil, err
	}
	list.Items = slices.DeleteFunc(list.Items, func(o unstructured.Unstructured) bool { return !owns(scope, info.Resource, &o) })
	return list, list.EachListItem(func(o runtime.Object) error { return reduce(scope, o.(*unstructured.Unstructured)) })
}

// reduce removes the other owners' apps and commits from a Release, and leaves other kinds alone.
func reduce(scope access.Scope, o *unstructured.Unstructured) error {
	if o.GetKind() != "Release" {
		return nil
	}
	release, err := kinds.Decode[api.Release](o)
	if err == nil {
		o.Object, err = runtime.DefaultUnstructuredConverter.ToUnstructured(teamview.Release(scope, release))
	}
	return err
}

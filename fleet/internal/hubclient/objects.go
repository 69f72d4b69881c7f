package hubclient

import (
	"context"
	"encoding/json"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
)

const pageSize = 2500

var (
	siteResource    = api.InventoryVersion.WithResource("sites")
	appResource     = api.GroupVersion.WithResource("apps")
	releaseResource = api.GroupVersion.WithResource("releases")
	rolloutResource = api.GroupVersion.WithResource("rollouts")
	grantResource   = api.GroupVersion.WithResource("grants")
)

// Sites lists the sites that match a label selector and a phase. Either may be empty.
func (c *Client) Sites(ctx context.Context, selector string, phase api.Phase) ([]api.Site, error) {
	options := metav1.ListOptions{LabelSelector: selector}
	if phase != "" {
		options.FieldSelector = "status.phase=" + string(phase)
	}
	return list[api.Site](ctx, c, siteResource, options)
}

// Site reads one site.
func (c *Client) Site(ctx context.Context, name string) (*api.Site, error) {
	return get[api.Site](ctx, c, siteResource, name)
}

// CreateSite creates a site.
func (c *Client) CreateSite(ctx context.Context, site *api.Site) error {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(site)
	if err != nil {
		return err
	}
	_, err = c.objects.Resource(siteResource).Create(ctx, &unstructured.Unstructured{Object: fields}, metav1.CreateOptions{})
	return err
}

// DeleteSite deletes a site.
func (c *Client) DeleteSite(ctx context.Context, name string) error {
	return c.objects.Resource(siteResource).Delete(ctx, name, metav1.DeleteOptions{})
}

// Apps lists the apps of the newest release.
func (c *Client) Apps(ctx context.Context) ([]api.App, error) {
	return list[api.App](ctx, c, appResource, metav1.ListOptions{})
}

// Releases lists the releases.
func (c *Client) Releases(ctx context.Context) ([]api.Release, error) {
	return list[api.Release](ctx, c, releaseResource, metav1.ListOptions{})
}

// Release reads one release.
func (c *Client) Release(ctx context.Context, name string) (*api.Release, error) {
	release, err := get[api.Release](ctx, c, releaseResource, name)
	if err != nil {
		return nil, fmt.Errorf("get release %s: %w", name, err)
	}
	return release, nil
}

// Rollouts lists the rollouts that match a label selector, which may be empty.
func (c *Client) Rollouts(ctx context.Context, selector string) ([]api.Rollout, error) {
	return list[api.Rollout](ctx, c, rolloutResource, metav1.ListOptions{LabelSelector: selector})
}

// Rollout reads one rollout.
func (c *Client) Rollout(ctx context.Context, name string) (*api.Rollout, error) {
	rollout, err := get[api.Rollout](ctx, c, rolloutResource, name)
	if err != nil {
		return nil, fmt.Errorf("get rollout %s: %w", name, err)
	}
	return rollout, nil
}

// Windows lists the windows and freezes.
func (c *Client) Windows(ctx context.Context) ([]api.Window, error) {
	return list[api.Window](ctx, c, api.GroupVersion.WithResource("windows"), metav1.ListOptions{})
}

// Steer holds, resumes, promotes or undoes a rollout.
func (c *Client) Steer(ctx context.Context, name string, change hubapi.Steering) error {
	body, err := json.Marshal(hubapi.RolloutPatch{Spec: change})
	if err != nil {
		return err
	}
	_, err = c.objects.Resource(rolloutResource).Patch(ctx, name, types.MergePatchType, body, metav1.PatchOptions{})
	return err
}

// Cohorts returns the cohorts that the hub would make a release with now.
func (c *Client) Cohorts(ctx context.Context) (cohort.Set, error) { return cohort.Read(ctx, c.objects) }

// ApplyGrant creates a grant, or replaces the one with the same name.
func (c *Client) ApplyGrant(ctx context.Context, grant *api.Grant) error {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(grant)
	if err != nil {
		return err
	}
	unstructured.RemoveNestedField(fields, "metadata", "creationTimestamp")
	options := metav1.ApplyOptions{FieldManager: "atoll-fleet", Force: true}
	if _, err := c.objects.Resource(grantResource).Apply(ctx, grant.Name, &unstructured.Unstructured{Object: fields}, options); err != nil {
		return fmt.Errorf("create grant %s: %w", grant.Name, err)
	}
	return nil
}

func get[T any](ctx context.Context, c *Client, resource schema.GroupVersionResource, name string) (*T, error) {
	object, err := c.objects.Resource(resource).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	return decode[T](object)
}

// list reads all pages. It decodes each page at once, because unstructured objects are many times larger.
func list[T any](ctx context.Context, c *Client, resource schema.GroupVersionResource, options metav1.ListOptions) ([]T, error) {
	options.Limit = pageSize
	all := []T{}
	for {
		page, err := c.objects.Resource(resource).List(ctx, options)
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", resource.Resource, err)
		}
		for i := range page.Items {
			one, err := decode[T](&page.Items[i])
			if err != nil {
				return nil, err
			}
			all = append(all, *one)
		}
		if options.Continue = page.GetContinue(); options.Continue == "" {
			return all, nil
		}
	}
}

func decode[T any](object *unstructured.Unstructured) (*T, error) {
	out := new(T)
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, out); err != nil {
		return nil, fmt.Errorf("read %s: %w", object.GetName(), err)
	}
	return out, nil
}

package hubclient

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// Sites lists the sites that match a label selector and a phase. Either may be empty.
func (c *Client) Sites(ctx context.Context, selector string, phase api.Phase) ([]api.Site, error) {
	options := metav1.ListOptions{LabelSelector: selector}
	if phase != "" {
		options.FieldSelector = "status.phase=" + string(phase)
	}
	return kinds.List[api.Site](ctx, c.objects, options)
}

// Site reads one site.
func (c *Client) Site(ctx context.Context, name string) (*api.Site, error) {
	return kinds.Get[api.Site](ctx, c.objects, name)
}

// CreateSite creates a site.
func (c *Client) CreateSite(ctx context.Context, site *api.Site) error {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(site)
	if err != nil {
		return err
	}
	_, err = kinds.Client[api.Site](c.objects).Create(ctx, &unstructured.Unstructured{Object: fields}, metav1.CreateOptions{})
	return err
}

// DeleteSite deletes a site.
func (c *Client) DeleteSite(ctx context.Context, name string) error {
	return kinds.Client[api.Site](c.objects).Delete(ctx, name, metav1.DeleteOptions{})
}

// Apps lists the apps of the newest release.
func (c *Client) Apps(ctx context.Context) ([]api.App, error) {
	return kinds.List[api.App](ctx, c.objects, metav1.ListOptions{})
}

// Release reads one release.
func (c *Client) Release(ctx context.Context, name string) (*api.Release, error) {
	release, err := kinds.Get[api.Release](ctx, c.objects, name)
	if err != nil {
		return nil, fmt.Errorf("get release %s: %w", name, err)
	}
	return release, nil
}

// Rollouts lists the rollouts that match a label selector, which may be empty.
func (c *Client) Rollouts(ctx context.Context, selector string) ([]api.Rollout, error) {
	return kinds.List[api.Rollout](ctx, c.objects, metav1.ListOptions{LabelSelector: selector})
}

// Rollout reads one rollout. RELEASE-APP also names the rollout that brought the app as that release has it.
func (c *Client) Rollout(ctx context.Context, name string) (*api.Rollout, error) {
	rollout, err := kinds.Get[api.Rollout](ctx, c.objects, name)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) { // a team is not told which rollouts exist
		if owner := c.rolloutOfApp(ctx, name); owner != nil {
			return owner, nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("get rollout %s: %w", name, err)
	}
	return rollout, nil
}

// rolloutOfApp resolves RELEASE-APP. It returns nil if it cannot, and the caller then reports the name as unknown.
func (c *Client) rolloutOfApp(ctx context.Context, name string) (owner *api.Rollout) {
	release, app := api.SplitRolloutName(name)
	if app == "" {
		return nil
	}
	status, err := c.Status(ctx)
	if err != nil || status.Newest < release {
		return nil
	}
	all, _ := c.Rollouts(ctx, "")
	for i := range all {
		r := &all[i]
		if r.Annotations[hubapi.AnnotationChange] != "" && r.Spec.Release <= release && slices.Contains(r.Spec.Apps, app) &&
			(owner == nil || r.Spec.Release > owner.Spec.Release) {
			owner = r
		}
	}
	return owner
}

// Windows lists the windows and freezes.
func (c *Client) Windows(ctx context.Context) ([]api.Window, error) {
	return kinds.List[api.Window](ctx, c.objects, metav1.ListOptions{})
}

// Steer holds, resumes, promotes or undoes a rollout.
func (c *Client) Steer(ctx context.Context, name string, change hubapi.Steering) error {
	body, err := json.Marshal(change.Patch())
	if err != nil {
		return err
	}
	_, err = kinds.Client[api.Rollout](c.objects).Patch(ctx, name, types.MergePatchType, body, metav1.PatchOptions{})
	return err
}

// Cohorts returns the cohorts that the hub would make a release with now.
func (c *Client) Cohorts(ctx context.Context) (cohort.Set, error) { return cohort.Read(ctx, c.objects) }

// ApplyGrant creates a grant, or replaces the one with the same name.
func ApplyGrant[T api.Grant | api.TeamGrant](ctx context.Context, c *Client, name string, grant *T) error {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(grant)
	if err != nil {
		return err
	}
	unstructured.RemoveNestedField(fields, "metadata", "creationTimestamp")
	options := metav1.ApplyOptions{FieldManager: "atoll-fleet", Force: true}
	if _, err := kinds.Client[T](c.objects).Apply(ctx, name, &unstructured.Unstructured{Object: fields}, options); err != nil {
		return fmt.Errorf("create grant %s: %w", name, err)
	}
	return nil
}

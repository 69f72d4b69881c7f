package hubclient

import (
	"context"
	"encoding/json"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// CreateHostUpdate starts a host update.
func (c *Client) CreateHostUpdate(ctx context.Context, name string, spec api.HostUpdateSpec) (*api.HostUpdate, error) {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&api.HostUpdate{
		TypeMeta:   metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "HostUpdate"},
		ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec,
	})
	if err != nil {
		return nil, err
	}
	created, err := kinds.Client[api.HostUpdate](c.objects).Create(ctx, &unstructured.Unstructured{Object: fields}, metav1.CreateOptions{})
	if err != nil {
		return nil, err
	}
	return kinds.Decode[api.HostUpdate](created)
}

// HostUpdates lists the host updates.
func (c *Client) HostUpdates(ctx context.Context) ([]api.HostUpdate, error) {
	return kinds.List[api.HostUpdate](ctx, c.objects, metav1.ListOptions{})
}

// OwnHostUpdates lists the host updates at the user's sites, with only their names, states, reasons and messages.
func (c *Client) OwnHostUpdates(ctx context.Context) ([]api.HostUpdate, error) {
	views, err := items[struct{ Name, State, Reason, Message string }](ctx, c, "/v1/host-updates")
	updates := make([]api.HostUpdate, len(views))
	for i, v := range views {
		u := &updates[i]
		u.Name, u.Spec.Reason, u.Status.Rollout.State, u.Status.Rollout.Message = v.Name, v.Reason, v.State, v.Message
	}
	return updates, err
}

// HostUpdate reads one host update.
func (c *Client) HostUpdate(ctx context.Context, name string) (*api.HostUpdate, error) {
	return kinds.Get[api.HostUpdate](ctx, c.objects, name)
}

// SteerHostUpdate holds, resumes or promotes a host update.
func (c *Client) SteerHostUpdate(ctx context.Context, name string, change hubapi.Steering) error {
	body, err := json.Marshal(hubapi.RolloutPatch{Spec: change})
	if err == nil {
		_, err = kinds.Client[api.HostUpdate](c.objects).Patch(ctx, name, types.MergePatchType, body, metav1.PatchOptions{})
	}
	return err
}

// DeleteHostUpdate cancels a host update.
func (c *Client) DeleteHostUpdate(ctx context.Context, name string) error {
	return kinds.Client[api.HostUpdate](c.objects).Delete(ctx, name, metav1.DeleteOptions{})
}

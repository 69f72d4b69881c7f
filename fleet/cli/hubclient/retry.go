package hubclient

import (
	"context"
	"encoding/json"
	"io"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/kinds"
)

// Retry asks some sites, or api.RetryAll, to try a rollout's release again. The result lists the sites in its spec,
// and the warnings name those that the hub has left out.
func (c *Client) Retry(ctx context.Context, rollout string, sites []string, reason string, warnings io.Writer) (*api.Rollout, error) {
	change := hubapi.Steering{Reason: reason, Retries: map[string]metav1.Time{}}
	for _, site := range sites {
		change.Retries[site] = metav1.Now()
	}
	body, err := json.Marshal(hubapi.RolloutPatch{Spec: change})
	if err != nil {
		return nil, err
	}
	config := &rest.Config{Host: c.host, WarningHandler: rest.NewWarningWriter(warnings, rest.WarningWriterOptions{})}
	objects, err := dynamic.NewForConfigAndClient(config, c.http)
	if err != nil {
		return nil, err
	}
	patched, err := kinds.Client[api.Rollout](objects).Patch(ctx, rollout, types.MergePatchType, body, metav1.PatchOptions{})
	if err != nil {
		return nil, err
	}
	return kinds.Decode[api.Rollout](patched)
}

package rolloutstore

import (
	"context"
	"encoding/json"
	"fmt"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
)

// listObjects decodes the API's answer straight into its Go type. For a hundred rollouts, the dynamic client's detour
// through unstructured objects would cost as much as rendering a commit.
func (s *Store) listObjects(ctx context.Context) ([]api.Rollout, error) {
	client, err := rest.UnversionedRESTClientFor(dynamic.ConfigFor(s.Objects.Config())) // shares the cached transport
	if err != nil {
		return nil, fmt.Errorf("list rollouts: %w", err)
	}
	var list api.RolloutList
	body, err := client.Get().AbsPath("/apis", api.GroupVersion.String(), objects.Rollouts.Resource).SetHeader("Accept", "application/json").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(body, &list)
	}
	if err != nil {
		return nil, fmt.Errorf("list rollouts: %w", err)
	}
	return list.Items, nil
}

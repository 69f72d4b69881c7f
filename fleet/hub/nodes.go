package hub

import (
	"errors"
	"time"

	"k8s.io/apiserver/pkg/registry/rest"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/runs/podapi"
	"github.com/atollhq/atoll/fleet/hub/sites/nodeapi"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
)

// pictures are resources of Kubernetes that show sites as nodes.
type pictures struct {
	core    map[string]rest.Storage
	metrics controlplane.Group
}

// pictures makes them beside the group of the sites.
func (h *Hub) pictures(group *genericapiserver.APIGroupInfo) (*pictures, error) {
	watched, ok := group.VersionedResourcesStorageMap[api.InventoryVersion.Version]["sites"].(rest.Watcher)
	if !ok {
		return nil, errors.New("sites cannot be watched")
	}
	cfg := nodeapi.Config{Store: h.sites, Sites: watched, Rules: h.parts.gate.Rules(), Heard: func(site string) time.Time { return h.parts.gateway.Channel().LastHeard(site) }}
	scheme, info, err := nodeapi.Metrics(cfg)
	if err != nil {
		return nil, err
	}
	return &pictures{
		core:    map[string]rest.Storage{"nodes": nodeapi.Nodes(cfg), "pods": podapi.Discovery()},
		metrics: controlplane.Group{Scheme: scheme, Info: info, Definitions: nodeapi.Definitions},
	}, nil
}

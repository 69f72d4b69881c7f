package hubapi

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render"
)

// Newest stands for the newest release in a path.
const Newest = "newest"

// HeaderHideSecrets asks for a Rendered without the clear values of Secrets. A parent hub sets it for a viewer of some
// sites, who reaches a region with the rights of a viewer of all.
const HeaderHideSecrets = "Atoll-Hide-Secrets"

// Rendered is the response of GET /v1/releases/NAME/rendered?site=&app=: the release, rendered for today's sites.
type Rendered struct {
	Release string        `json:"release"`
	Commit  string        `json:"commit"`
	Before  string        `json:"before,omitempty"` // the release before it
	Apps    []render.View `json:"apps"`
	// Limited reports that Apps covers only the sites of the user's grants.
	Limited bool `json:"limited,omitempty"`
	// HeldBack says why the site cannot get an app, by app.
	HeldBack map[string]string `json:"heldBack,omitempty"`
}

// TargetOf converts a site to the renderer's input. The hub and `atoll fleet diff` must render for the same input.
func TargetOf(s *api.Site) render.Site {
	t := render.Site{
		Name: s.Name, Labels: s.Labels, TimeZone: s.Spec.TimeZone, Offline: s.Status.Phase != api.PhaseConnected,
		Kubernetes: s.Status.Kubernetes, Variables: make(map[string]any, len(s.Spec.Variables)),
		Capability: new(s.Status.AssumedCapability()), Nodes: len(s.Status.Nodes), Adopted: s.Status.Adopted,
		Atoll: s.Status.Agent, OtherKubernetes: skew.OtherServers(&s.Status),
	}
	if settings := s.Status.NodeSettings; settings != nil {
		t.VirtualIP, t.ServerVIP = settings.VirtualIP, settings.Flags["vip"]
	}
	for _, node := range s.Status.Nodes {
		t.NodeSizes = append(t.NodeSizes, render.NodeSize{MilliCPU: node.CPU, MemoryBytes: node.Memory, Taints: node.Taints})
		if node.Arch != "" && !slices.Contains(t.Architectures, node.Arch) {
			t.Architectures = append(t.Architectures, node.Arch)
		}
	}
	for name, v := range s.Spec.Variables {
		t.Variables[name] = v.Any()
	}
	return t
}

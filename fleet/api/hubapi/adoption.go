package hubapi

import (
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

// Paths of the agent for adopted clusters. They need no credentials.
const (
	PathAgentImage   = "/bin/atoll-agent.json" // an AgentImage
	PathAgentArchive = "/bin/atoll-agent.tar"  // the image as an OCI archive
)

// AgentImage describes the agent's image that the hub serves.
type AgentImage struct {
	Hub           string   `json:"hub"` // the URL that sites use
	Reference     string   `json:"reference"`
	Architectures []string `json:"architectures"`
	// Remedy says how to give the hub an agent, if Reference is empty.
	Remedy string `json:"remedy,omitempty"`
}

// QueryAdopt is a parameter of GET /v1/releases/newest/rendered: a Site in JSON, which need not exist. The response is
// then an Adoption.
const QueryAdopt = "adopt"

// Adoption lists the apps that a cluster would get if it were adopted now.
type Adoption struct {
	Apps []AdoptedApp `json:"apps"`
}

// AdoptedApp is one app with the site's variables in place. What is encrypted stays so.
type AdoptedApp struct {
	Name    string          `json:"name"`
	Unfit   string          `json:"unfit,omitempty"` // why the site would not get the app; the other fields are then empty
	Objects []wire.Manifest `json:"objects,omitempty"`
	Images  []wire.Image    `json:"images,omitempty"`

	KeepPods       bool `json:"keepPods,omitempty"`
	HasHooks       bool `json:"hasHooks,omitempty"`
	RenderedAtSite bool `json:"renderedAtSite,omitempty"` // Objects is only a preview of the chart's output
}

// AdoptedApps returns a site's apps in a rendering.
func AdoptedApps(result *render.Result, site string) (apps []AdoptedApp, err error) {
	for _, at := range result.Sites[site] {
		app := AdoptedApp{Name: at.App, Unfit: at.Unfit}
		if at.Unfit == "" {
			if err := app.fill(result, site, at.Digest); err != nil {
				return nil, fmt.Errorf("app %s: %w", at.App, err)
			}
		}
		apps = append(apps, app)
	}
	return apps, nil
}

func (a *AdoptedApp) fill(result *render.Result, site string, digest wire.Digest) error {
	b, err := wire.DecodeBundle(result.Bundles[digest])
	if err != nil {
		return err
	}
	a.Images, a.KeepPods, a.HasHooks, a.RenderedAtSite = b.Images, b.KeepPods, len(b.Hooks) > 0, b.Chart != nil
	views, err := result.Views(site, a.Name)
	for _, v := range views {
		a.Objects = v.Objects
	}
	return err
}

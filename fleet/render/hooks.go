package render

import "github.com/atollhq/atoll/fleet/api/wire"

// hook is an object of a chart that runs at certain events only.
type hook struct {
	*object
	spec wire.Hook // without Object
}

// helmResult is what a variant knows about its chart besides the objects.
type helmResult struct {
	siteChart *wire.Chart // set when the site renders the chart
}

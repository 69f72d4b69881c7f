package parent

import (
	"context"
	"encoding/json"
	"sync"

	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// RegionAnswer is one region's response to AskRegions.
type RegionAnswer struct {
	Region string
	Body   json.RawMessage
	Err    error
	// Has reports whether a site is the region's. A region must not speak for other sites.
	Has func(site string) bool
}

// AskRegions sends a GET to every region that has joined, as a viewer of all its sites. The caller filters the answers.
func (p *Parent) AskRegions(ctx context.Context, path string) (answers []RegionAnswer) {
	regions, _ := p.snapshot()
	for i := range regions {
		if name := regions[i].Name; regions[i].joined() {
			answers = append(answers, RegionAnswer{Region: name, Has: func(site string) bool {
				mirror := p.mirrorNamed(site)
				return mirror != nil && sites.RegionOf(mirror) == name
			}})
		}
	}
	var wg sync.WaitGroup
	for i := range answers {
		wg.Go(func() { answers[i].Err = p.ask(ctx, answers[i].Region, regionapi.PathRelay+path, &answers[i].Body) })
	}
	wg.Wait()
	return answers
}

// Decode reads the answer, or returns why there is none.
func (a RegionAnswer) Decode(into any) error {
	if a.Err != nil {
		return a.Err
	}
	return json.Unmarshal(a.Body, into)
}

package pins

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
)

// assignedImages holds the references that sites run or are assigned, by app, each with its digest. The digest is
// empty if some site has the reference as written.
type assignedImages map[ownedApp]map[string]wire.Digest

// ownedApp includes the team, because an app's name can pass to another owner, who must not inherit its images.
type ownedApp struct{ team, name string }

func (a assignedImages) add(app ownedApp, reference string, d wire.Digest) {
	if a[app] == nil {
		a[app] = map[string]wire.Digest{}
	}
	if other, found := a[app][reference]; !found || d < other {
		a[app][reference] = d
	}
}

// readAssigned looks at the sites and not at the newest release, because after a halt or an undo they run an older one.
func (s *Service) readAssigned(ctx context.Context) (assignedImages, error) {
	values := map[wire.Digest]map[string]bool{} // by bundle: the distinct Seat.Own of its sites; "" for unknown values
	note := func(bundle wire.Digest, own string) {
		if values[bundle] == nil {
			values[bundle] = map[string]bool{}
		}
		values[bundle][own] = true
	}
	err := s.Sites.EachSeat(ctx, nil, func(seat *sites.Seat) {
		for _, app := range seat.Apps {
			if seat.Unfit[app.App] == "" { // otherwise the site was never to run the bundle
				note(app.Bundle, seat.Own)
			}
		}
		for _, state := range seat.States {
			if state.Bundle.Valid() {
				note(state.Bundle, "")
			}
		}
	})
	if err != nil {
		return nil, fmt.Errorf("read which images sites run: %w", err)
	}
	assigned := assignedImages{}
	for bundle, owns := range values {
		b, err := s.bundle(bundle)
		if errors.Is(err, content.ErrNotFound) || errors.Is(err, content.ErrDamaged) {
			continue // a site reports a bundle that has been collected, or that a restored hub never had
		}
		if err != nil {
			return nil, err
		}
		assigned.addBundle(b, slices.Collect(maps.Keys(owns)))
	}
	return assigned, nil
}

func (a assignedImages) addBundle(b *wire.Bundle, owns []string) {
	app := ownedApp{b.Team, b.App}
	for _, image := range b.Images {
		a.add(app, image.Reference, image.Digest)
	}
	objects := slices.Clone(b.Objects)
	for _, h := range b.Hooks {
		objects = append(objects, h.Object)
	}
	var templates []string
	for _, object := range objects {
		for _, use := range wire.ImagesOf(object) {
			if strings.Contains(use.Reference, "${") {
				templates = append(templates, use.Reference)
			} else if b.ImageDigest(use.Reference) == "" {
				a.add(app, use.Reference, "")
			}
		}
	}
	if len(templates) == 0 {
		return
	}
	for _, own := range owns {
		var given map[string]map[string]any // by app
		if wire.Unmarshal([]byte(own), &given) != nil {
			continue
		}
		values, err := wire.Resolve(b.Variables, given[b.App])
		if err != nil {
			continue
		}
		for _, template := range templates {
			if filled, err := wire.Fill(template, values); err == nil {
				a.add(app, fmt.Sprint(filled), "")
			}
		}
	}
}

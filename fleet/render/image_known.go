package render

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/pinning"
)

// ImagesOf returns the digests that a rendering has, so that a second rendering differs only where its files do. Other
// references stay as written.
func ImagesOf(views []View) Images {
	known := knownImages{}
	for _, v := range views {
		for _, image := range v.Images {
			known[appImage{v.App, image.Reference}] = image.Digest
		}
	}
	return known
}

type knownImages map[appImage]wire.Digest

func (k knownImages) Pin(_ context.Context, requests []pinning.Request) ([]pinning.Pin, error) {
	pins := make([]pinning.Pin, len(requests))
	for i, q := range requests {
		pins[i].Digest = k[appImage{q.App, q.Reference}]
	}
	return pins, nil
}

func (knownImages) Inspect(context.Context, []wire.Image) map[wire.Digest][]pinning.Platform {
	return nil
}

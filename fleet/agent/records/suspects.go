package records

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/versioned"
)

// The sealed secrets of one release can fill a value of the datastore. So each release that a search may activate has
// its own record.
const (
	keySuspectRelease                     = "suspect-release/"
	suspectReleaseFormat versioned.Format = 1
)

// WriteSuspectRelease stores a release under its key.
func WriteSuspectRelease(ctx context.Context, kv KV, release *wire.App) error {
	data, err := suspectReleaseFormat.Marshal(release)
	if err == nil {
		_, err = kv.Put(ctx, keySuspectRelease+release.Key(), data, -1)
	}
	return err
}

// DeleteSuspectRelease forgets the release with that App.Key.
func DeleteSuspectRelease(ctx context.Context, kv KV, key string) error {
	return kv.Delete(ctx, keySuspectRelease+key)
}

// SuspectReleases returns the readable releases by App.Key.
func SuspectReleases(ctx context.Context, kv KV) (map[string]*wire.App, error) {
	keys, err := kv.List(ctx, keySuspectRelease)
	if err != nil {
		return nil, err
	}
	all := map[string]*wire.App{}
	for _, key := range keys {
		data, _, err := kv.Get(ctx, key)
		if err == nil {
			err = suspectReleaseFormat.Check("a suspect release", data)
		}
		if err != nil {
			return nil, err
		}
		release := &wire.App{}
		err = wire.Unmarshal(data, release)
		if err == nil {
			all[release.Key()] = release
		}
	}
	return all, nil
}

package prefetch_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/images/prefetch"
	"github.com/atollhq/atoll/internal/remedy"
)

// registry has releases whose names list their images.
type registry struct {
	renewed  atomic.Bool
	requests atomic.Int32
}

func (*registry) Images(_ context.Context, release string) (images []pins.Image, err error) {
	for name := range strings.FieldsSeq(release) {
		images = append(images, pins.Image{Reference: name})
	}
	return images, nil
}

func (r *registry) Fetch(_ context.Context, image pins.Image) error {
	r.requests.Add(1)
	switch {
	case image.Reference == "large":
		time.Sleep(time.Hour)
	case image.Reference == "gone", image.Reference == "private" && !r.renewed.Load():
		return remedy.Wrap(errors.New(image.Reference+": denied"), "log in")
	}
	return nil
}

func TestFetcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var source registry
		var newest atomic.Pointer[string]
		newest.Store(new(""))
		f := prefetch.New(prefetch.Config{
			Source: &source, Releases: func() []string { return []string{*newest.Load()} },
			Changed: func() {}, Log: slog.New(slog.DiscardHandler),
		})
		go f.Run(t.Context())
		want := func(release string, after time.Duration, images int, reason string) {
			t.Helper()
			newest.Store(&release)
			f.Wake()
			time.Sleep(after)
			if n, got := f.Lacking(release, ""); n != images || got != reason {
				t.Errorf("%s lacks %d images (%s), want %d (%s)", release, n, got, images, reason)
			}
			if n, got := f.Lacking(release, "loyalty"); n != 0 || got != "" {
				t.Errorf("a team hears of %d images of the platform (%s)", n, got)
			}
		}
		want("large small", time.Second, 1, "")
		want("large small", time.Minute, 1, "still downloading")
		want("large private", 30*time.Minute, 2, "private: denied; try: log in")
		source.renewed.Store(true)
		want("large private", 6*time.Minute, 1, "still downloading")
		want("large gone", time.Hour, 1, "gone: denied; try: log in")
		before := source.requests.Load()
		if want("large", time.Hour, 0, ""); source.requests.Load() != before {
			t.Error("an image that is complete or no longer wanted was fetched again")
		}
	})
}

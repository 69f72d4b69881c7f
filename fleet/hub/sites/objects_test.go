package sites_test

import (
	"errors"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites"
)

func TestTelemetryMarksAreDeletedWithTheirSite(t *testing.T) {
	both(t, func(t *testing.T, open func() *sites.Store) {
		s, ctx := open(), t.Context()
		want := map[string]error{"closed": sites.ErrNotFound, "open": nil}
		for name := range want {
			create(t, s, site(name))
			if err := s.ChangeObject(ctx, sites.KindTelemetryMarks, name, func([]byte) ([]byte, error) { return []byte("{}"), nil }); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Delete(ctx, "closed", ""); err != nil {
			t.Fatal(err)
		}
		for name, want := range want {
			if _, err := s.Object(ctx, sites.KindTelemetryMarks, name); !errors.Is(err, want) {
				t.Errorf("the marks of %s: %v, want %v", name, err, want)
			}
		}
	})
}

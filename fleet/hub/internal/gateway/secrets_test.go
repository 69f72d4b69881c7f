package gateway

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/content"
)

// A site that receives its apps without their secrets does not retry soon, so a transient read error fails the request.
func TestNoSecretsWhileTheDiskFails(t *testing.T) {
	for _, row := range []struct {
		name   string
		fails  error
		served bool
	}{
		{"the disk fails", errors.New("input/output error"), false},
		{"the bundle is gone", fmt.Errorf("read blob: %w", content.ErrNotFound), true},
	} {
		g := &Gateway{cfg: Config{Log: slog.New(slog.DiscardHandler)}, vault: newVault(nil, func(wire.Digest) ([]byte, error) { return nil, row.fails })}
		err := g.sealSecrets(t.Context(), &wire.Desired{Site: "a", Apps: []wire.App{{Name: "pos", Bundle: wire.DigestOf(nil)}}})
		if (err == nil) != row.served {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

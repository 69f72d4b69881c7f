package cli

import (
	"errors"
	"log/slog"

	"github.com/atollhq/atoll/pkg/runtime/bundle"
)

// warnOfOwnBinary says what new nodes get from a hub without --binaries.
func warnOfOwnBinary(log *slog.Logger) {
	_, err := bundle.Open("", log)
	if errors.Is(err, bundle.ErrMissing) {
		log.Warn("new nodes cannot install from this hub: --binaries is not set, and its own binary cannot run a node",
			"err", err, "try", "run `make dist`, and start the hub with --binaries dist")
		return
	}
	log.Warn("--binaries is not set: new nodes download the hub's own binary, which is three times as large as a " +
		"release download, and nodes of another architecture cannot install")
}

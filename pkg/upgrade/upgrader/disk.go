package upgrader

import (
	"context"
	"errors"

	"github.com/atollhq/atoll/pkg/security/unlock"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// canUnlock refuses a binary that could not unlock the node's disk at the next boot.
func canUnlock(dataDir string) func(context.Context, string) error {
	return func(ctx context.Context, file string) error {
		err := unlock.At(dataDir).CheckBinary(ctx, file)
		if errors.Is(err, unlock.ErrCannotUnlock) {
			return finalError{err}
		}
		return err
	}
}

// finalError ends an upgrade as upgrade.ErrNotIt does, without that error's misleading text.
type finalError struct{ error }

func (e finalError) Unwrap() error      { return e.error }
func (finalError) Is(target error) bool { return target == upgrade.ErrNotIt }

package render

import (
	"context"
	"io/fs"
)

// Remote supplies what an app names by reference.
type Remote interface {
	// Files returns the content that fleet.lock pins under a digest.
	Files(ctx context.Context, digest string) (fs.FS, error)
}

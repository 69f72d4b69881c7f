package transfer

import (
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredArchive(t *testing.T) {
	for _, name := range []string{"882947c5/site/objects.json", "993c5ade/site/objects.json"} {
		stored := releasedtest.Read(t, name)
		archive, err := DecodeArchive(stored)
		checktest.NoError(t, err)
		releasedtest.Whole(t, stored, archive)
	}
}

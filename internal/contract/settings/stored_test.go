package settings_test

import (
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredDocument(t *testing.T) {
	for _, name := range []string{"4ed177bf/site/settings.json", "993c5ade/site/settings.json"} {
		stored := releasedtest.Read(t, name)
		document, err := settings.Decode(stored)
		checktest.NoError(t, err)
		releasedtest.Whole(t, stored, document)
	}
}

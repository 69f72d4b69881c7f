package backup_test

import (
	"encoding/json"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestManifestOfARelease(t *testing.T) {
	stored := releasedtest.Read(t, "993c5ade/hub/manifest.json")
	var m backup.Manifest
	checktest.NoError(t, json.Unmarshal(stored, &m))
	releasedtest.Whole(t, stored, m)
}

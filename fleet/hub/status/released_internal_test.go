package status

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestCountedReleasesOfARelease(t *testing.T) {
	body := checktest.Must(sitestest.InBackup(t, "4ed177bf/rollouts.tar.zst").Object(t.Context(), kindCounted, countedRow))
	var noted countedReleases
	checktest.NoError(t, errors.Join(countedFormat.Check(countedRow, body), json.Unmarshal(body, &noted)))
	if !slices.Equal(noted.Names, []string{"r-000009", "r-000012"}) || noted.Through != "r-000012" {
		t.Errorf("the counted releases are %+v", noted)
	}
}

package lockfile_test

import (
	"bytes"
	"testing"

	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// Other bytes would change the file in every repository that runs `atoll fleet lock`.
func TestLockOfARelease(t *testing.T) {
	stored := releasedtest.Read(t, "882947c5/cli/fleet.lock")
	lock := checktest.Must(lockfile.Parse(stored))
	chart, _ := lock.Chart(lockfile.ChartRef{Repository: "https://charts.example", Name: "till", Version: "1.x"})
	if again := checktest.Must(lock.Encode()); !bytes.Equal(again, stored) || chart.Resolved != "1.2.3" {
		t.Errorf("the chart is %+v, and the lock encodes to:\n%s", chart, again)
	}
}

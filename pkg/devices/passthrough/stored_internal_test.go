package passthrough

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredState(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/site/devices.json")
	s, err := loadState(f.Path("devices.json"))
	f.Must(err)
	releasedtest.Whole(t, f.Read("devices.json"), s)
}

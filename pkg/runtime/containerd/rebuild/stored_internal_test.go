package rebuild

import (
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredCatalog(t *testing.T) {
	f := releasedtest.Open(t, "42b26770/site/image-catalog.json")
	releasedtest.Whole(t, f.Read("image-catalog.json"), checktest.Must(readCatalog(f.Path("image-catalog.json"))))
}

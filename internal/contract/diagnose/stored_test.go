package diagnose_test

import (
	"bytes"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredArchive(t *testing.T) {
	for _, name := range []string{"882947c5/site/support.tar.gz", "993c5ade/site/support.tar.gz"} {
		a, err := diagnose.Read(bytes.NewReader(releasedtest.Read(t, name)), diagnose.SiteBytes)
		checktest.NoError(t, err)
		releasedtest.Whole(t, releasedtest.Open(t, name).Read("report.json"), a.Report)
		if len(a.Files) != 1 || a.Files[0].Path != diagnose.NodeDir("n1")+"atoll.log" || string(a.Files[0].Data) != "started\n" {
			t.Errorf("%s has the files %q", name, a.Files)
		}
	}
}

package rebuild

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.Save(t, "site/image-catalog.json", recorder.Value(catalogFormat.Marshal(recorder.Fill(catalog{})))(t))
}

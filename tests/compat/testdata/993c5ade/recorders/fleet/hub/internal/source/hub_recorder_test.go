package source

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderParts(t *testing.T) {
	list, err := partsFormat.Marshal(recorder.Fill(storedParts{}))
	recorder.Must(t, err)
	recorder.Save(t, "hub/"+partsFile, list)
}

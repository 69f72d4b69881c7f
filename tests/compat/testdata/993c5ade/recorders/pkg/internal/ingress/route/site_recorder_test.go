package route

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.Save(t, "site/routes.json", recorder.Value(Marshal(recorder.Fill(Table{})))(t))
}

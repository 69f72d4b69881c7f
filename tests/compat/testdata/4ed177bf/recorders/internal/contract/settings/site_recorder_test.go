package settings

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.Save(t, "site/settings.json", recorder.Value(recorder.Fill(Document{}).Encode())(t))
}

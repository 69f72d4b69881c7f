package agentpod

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	objects := recorder.Value(Manifests(recorder.Fill(Settings{Replicas: 2}), "hub.example/agent:1"))(t)
	recorder.SaveJSON(t, "site/adopted-settings.json", objects[0])
}

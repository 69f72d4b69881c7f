package hostupdate

import (
	"path/filepath"
	"testing"

	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	h := &Host{StateFile: filepath.Join(t.TempDir(), "node.json"), last: new(recorder.Fill(attempt{}))}
	recorder.Must(t, h.save())
	recorder.SaveFile(t, "site/host-update/node.json", h.StateFile)

	c := &Coordinator{API: fake.NewSimpleClientset()}
	recorder.Must(t, c.save(t.Context(), recorder.Fill(record{}), nil))
	_, stored, err := c.load(t.Context())
	recorder.Must(t, err)
	recorder.SaveJSON(t, "site/host-update/site.json", stored)
}

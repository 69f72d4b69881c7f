package hostupdate

import (
	"encoding/json"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredRecords(t *testing.T) {
	f := releasedtest.Open(t, "993c5ade/site/host-update")
	h := Host{StateFile: f.Path("node.json")}
	f.Must(h.load())
	releasedtest.Whole(t, f.Read("node.json"), h.last)

	var stored corev1.ConfigMap
	f.Must(json.Unmarshal(f.Read("site.json"), &stored))
	r, _, err := (&Coordinator{API: fake.NewSimpleClientset(&stored)}).load(t.Context())
	f.Must(err)
	releasedtest.Whole(t, []byte(stored.Data[recordKey]), r)
}

package releases

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	clientfake "sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/atollhq/atoll/fleet/agent/internal/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	ctx, c := t.Context(), &cluster.Cluster{Client: clientfake.NewClientBuilder().Build()}
	in := &Input{App: wire.App{Name: "till"}, Key: string(wire.DigestOf([]byte("till"))), Bundle: &wire.Bundle{Team: "vendor"}}
	recorder.Must(t, storeRelease(ctx, c, in, new(recorder.Fill(Release{}))))
	var secrets corev1.SecretList
	recorder.Must(t, c.Client.List(ctx, &secrets))
	recorder.SaveJSON(t, "site/releases.json", secrets)
}

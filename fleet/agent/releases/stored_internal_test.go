package releases

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	clientfake "sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// holding returns a cluster with the Secrets of a fixture, and the content of each.
func holding(t *testing.T, name string) (*cluster.Cluster, map[string][]byte) {
	secrets, contents := releasedtest.Object[*corev1.SecretList](t, name), map[string][]byte{}
	for _, s := range secrets.Items {
		contents[s.Name] = s.Data[storedKey]
	}
	return &cluster.Cluster{Client: clientfake.NewClientBuilder().WithLists(secrets).Build()}, contents
}

func TestStoredRelease(t *testing.T) {
	key := string(wire.DigestOf([]byte("till")))
	for name, ofTeam := range map[string]bool{"4ed177bf/site/releases.json": true, "993c5ade/site/releases.json": false} {
		c, contents := holding(t, name)
		rel, err := Stored(t.Context(), c, "till", key)
		if err != nil || rel == nil {
			t.Fatalf("%s has the release %+v, %v", name, rel, err)
		}
		read := storedRelease{Release: *rel}
		if ofTeam {
			read = storedRelease{OfTeam: rel}
		}
		plain, err := content.Decompress(contents[SecretName("till", key)], nil, wire.MaxBundle)
		checktest.NoError(t, err)
		releasedtest.Whole(t, plain, read)
	}
}

func TestStoredGeneratedValues(t *testing.T) {
	c, contents := holding(t, "993c5ade/site/releases.json")
	chart := &wire.Chart{Namespace: "shop", Release: "till"}
	generated, _, err := storedRecord(t.Context(), c, chart)
	checktest.NoError(t, err)
	releasedtest.Whole(t, contents[recordName(chart)], generated)
}

package hubkeys

import (
	"context"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestARekeyNamesTheTeamWhoseSecretNeedsTheOldKey(t *testing.T) {
	newRing := func() *secrets.Keyring { return checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey()))) }
	old, next := newRing(), newRing()
	release, bundles := &api.Release{}, map[wire.Digest][]byte{}
	for team, ring := range map[string]*secrets.Keyring{"loyalty": old, "signage": next} {
		var object wire.Manifest
		text := checktest.Must(secrets.Encrypt([]byte("stringData: {a: b}\n"), []string{ring.ForTeam(team).Recipient()}, "", time.Now()))
		checktest.NoError(t, yaml.Unmarshal(text, &object))
		object["apiVersion"], object["kind"], object["metadata"] = "v1", "Secret", wire.Manifest{"name": "a"}
		data, digest, err := (&wire.Bundle{App: team + "-web", Team: team, Objects: []wire.Manifest{object}}).Encode()
		checktest.NoError(t, err)
		bundles[digest] = data
		release.Spec.Apps = append(release.Spec.Apps, api.ReleaseApp{Name: team + "-web", Variants: []api.Variant{{Digest: string(digest)}}})
	}
	pending := checktest.Must(Fleet{
		Newest: func(context.Context) (*api.Release, error) { return release, nil },
		Bundle: func(d wire.Digest) ([]byte, error) { return bundles[d], nil },
	}.pendingSecrets(t.Context(), next))
	if len(pending) != 1 || !strings.Contains(pending[0].Why, "team loyalty") || !strings.Contains(pending[0].Remedy, "encrypt --team loyalty") {
		t.Errorf("pending: %+v", pending)
	}
}

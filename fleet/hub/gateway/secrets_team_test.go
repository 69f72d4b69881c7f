package gateway

import (
	"errors"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

// The bundles here have not passed a push's check, which would refuse the copies.
func TestCopiedCiphertextOpensOnNoPath(t *testing.T) {
	r := newPatchRig(t)
	teams := []string{"", "loyalty", "signage"}
	for _, owner := range teams {
		var object wire.Manifest
		plain := []byte("apiVersion: v1\nkind: Secret\nmetadata: {name: till}\nstringData: {password: tulip}\n")
		text, err := secrets.Encrypt(plain, []string{r.cfg.SecretKeys.ForTeam(owner).Recipient()}, "", time.Now())
		r.check(errors.Join(err, yaml.Unmarshal(text, &object)))
		appOf := func(team string) wire.App {
			data, _, err := (&wire.Bundle{App: "pos", Team: team, Objects: []wire.Manifest{object}}).Encode()
			r.check(err)
			return wire.App{Name: "pos", Bundle: checktest.Must(r.cfg.Blobs.Put(data)), Size: int64(len(data))}
		}
		for _, team := range teams {
			// The app passes from the secret's owner to the team, with the same ciphertext.
			before := appOf(owner)
			r.whole(r.assign(before))
			state := r.assign(appOf(team))
			desired := func() *wire.Desired { return checktest.Must(state.Desired(t.Context())) }
			joined := desired()
			checktest.Must(r.sealJoined(t.Context(), state, joined, &workspace{}))
			_, guestErr := r.SealGuest(desired(), r.key.Recipient().String())
			_, patchErr := r.sealChanged(t.Context(), desired(), []wire.AppStatus{{Name: "pos", Wanted: before.Bundle}})
			for path, opens := range map[string]bool{
				"whole": strings.Contains(r.opened(r.whole(state)), "tulip"), "joined": joined.JoinedSecrets != nil || r.opened(joined) != "",
				"guest": guestErr == nil, "patch": patchErr == nil,
			} {
				if opens != (team == owner) {
					t.Errorf("%s: a secret of %q in a bundle of %q opens: %t", path, owner, team, opens)
				}
			}
		}
	}
}

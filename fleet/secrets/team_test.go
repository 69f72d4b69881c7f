package secrets_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

func TestOnlyItsOwnKeyOpensATeamsSecret(t *testing.T) {
	hub := keyring(t)
	teams := []string{"", "loyalty", "signage"}
	for _, owner := range teams {
		all, _ := encrypted(t, manifest, hub.ForTeam(owner).Recipient())
		for _, reader := range teams {
			_, err := hub.ForTeam(reader).Open(all[0])
			if (reader == owner && err != nil) || (reader != owner && !errors.Is(err, secrets.ErrNotForHub)) {
				t.Errorf("team %q opens a secret of team %q: %v", reader, owner, err)
			}
			if reader != owner && reader != "" && !strings.Contains(remedy.Of(err), "secret encrypt --team "+reader) {
				t.Errorf("the hint for team %s is %q", reader, remedy.Of(err))
			}
		}
	}
}

func TestATeamsKeysFollowARekey(t *testing.T) {
	old, next := keyring(t), keyring(t)
	all, _ := encrypted(t, manifest, old.ForTeam("loyalty").Recipient())
	both := next.With(old).ForTeam("loyalty")
	if _, err := both.Open(all[0]); err != nil || both.Recipient() != next.ForTeam("loyalty").Recipient() {
		t.Errorf("during the rekey the recipient is %s: %v", both.Recipient(), err)
	}
	if _, err := next.ForTeam("loyalty").Open(all[0]); !errors.Is(err, secrets.ErrNotForHub) {
		t.Errorf("after the rekey: %v", err)
	}
}

// The file is from sops 3.13. Teams' repositories hold such files, so the derivation must never change.
func TestOpenWhatSopsEncryptedForATeam(t *testing.T) {
	hub := checktest.Must(secrets.ParseKeyring(checktest.Must(os.ReadFile("testdata/key.txt"))))
	object := objects(t, checktest.Must(os.ReadFile("testdata/by-sops-for-loyalty.yaml")))[0]
	if values, err := hub.ForTeam("loyalty").Open(object); err != nil || len(values) != 1 || values[0].Value != "hunter2" {
		t.Errorf("opened %v: %v", values, err)
	}
}

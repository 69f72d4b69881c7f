package channel

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestNoClassIsHiddenByAnEarlierOne(t *testing.T) {
	for _, c := range classes {
		if got := classOf(c.path); got != c {
			t.Errorf("%s gets the class of %s", c.path, got.path)
		}
	}
}

func TestOnlyAClassWithATrailingSlashMatchesByPrefix(t *testing.T) {
	for path, want := range map[string]string{
		wire.PathParcel:               wire.PathBlobs,
		wire.PathSessions + "tunnels": wire.PathSessions,
		wire.PathHello + "/more":      "",
		wire.PathReach:                "",
	} {
		if got := classOf(path).path; got != want {
			t.Errorf("%s gets the class %q, want %q", path, got, want)
		}
	}
}

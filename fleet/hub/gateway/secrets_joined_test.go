package gateway

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"golang.org/x/sync/semaphore"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/secrets"
)

func TestJoinedSecretsGoOnlyToASiteThatAsks(t *testing.T) {
	r := newPatchRig(t)
	r.workspaces, r.fetches, r.notifier = newWorkspaces(), semaphore.NewWeighted(1), &notifier{requests: map[string]int{}}
	fetch := func(query string) *wire.Desired {
		t.Helper()
		w := httptest.NewRecorder()
		r.desired(w, httptest.NewRequest(http.MethodGet, wire.PathDesired+"?"+query, nil), "a")
		var env wire.Envelope
		r.check(wire.Decode(w.Body, wire.MaxEnvelope, &env))
		d, err := wire.OpenDesired(env, r.cfg.SigningKeys.Public(), "a")
		r.check(err)
		return d
	}
	base, pos := r.app("base", r.secret("of-the-base")), r.app("pos", r.secret("of-the-till"))
	state := r.assign(base, r.app("plain"), pos)
	stored := func() int {
		var sealed sites.Sealed
		r.check(state.ReadSealed(t.Context(), &sealed))
		return len(sealed.Stored)
	}
	older := fetch("")
	want := r.opened(older)
	if older.JoinedSecrets != nil || !strings.Contains(want, "of-the-till") || stored() != 2 {
		t.Fatalf("an older site reads %q, and %d are stored", want, stored())
	}
	d := fetch(wire.QueryJoinedSecrets)
	if r.opened(d) != "" || stored() != 0 {
		t.Errorf("beside the joined secrets %q is sent, and %d are stored", r.opened(d), stored())
	}
	r.check(secrets.Split(nil, d, r.key.String()))
	if got := r.opened(d); got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	r.assign(base, wire.App{Name: "lost", Bundle: wire.DigestOf([]byte("not in the store"))}, pos)
	if got := r.opened(fetch(wire.QueryJoinedSecrets)); got != want {
		t.Errorf("beside an unreadable bundle: got %q, want %q", got, want)
	}

	for _, a := range []wire.App{base, pos} {
		r.vault.known[a.Bundle] = bundleSecrets{values: []secrets.Value{{Value: strings.Repeat("x", wire.MaxSecrets*6/10)}}}
	}
	r.assign(base, pos)
	if d := fetch(wire.QueryJoinedSecrets); d.JoinedSecrets != nil || strings.Count(r.opened(d), "\n") != 2 {
		t.Error("secrets that are too large together are not sent for each app")
	}
}

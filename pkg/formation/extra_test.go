package formation_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// seatsOf are members that were told beforehand.
type seatsOf map[string]bool

func (s seatsOf) Seat(context.Context, string, string, bool) (formation.Seat, error) {
	return formation.Seat{Wait: "no seats"}, nil
}
func (s seatsOf) Has(_ context.Context, box string) (bool, error) { return s[box], nil }
func (seatsOf) Removed(context.Context, string) bool              { return false }
func (seatsOf) Standing() formation.Standing                      { return formation.Standing{} }

// Other parts talk over the connections between boxes: some to members only.
func TestHandle(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 1)}
	one, two := s.add(), s.add()
	echo := func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = w.Write(append([]byte(r.PathValue("name")+":"), body...))
	}
	const patience = time.Second
	slow := func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(patience + patience/2):
		case <-r.Context().Done():
		}
		echo(w, r)
	}
	one.before = func(b *formation.Box) {
		b.Handle("PUT /v1-atoll/slow/{name}", true, http.HandlerFunc(slow))
		b.Handle("PUT /v1-atoll/all/{name}", false, http.HandlerFunc(echo))
		b.Handle("PUT /v1-atoll/members/{name}", true, http.HandlerFunc(echo))
	}
	s.start(one)
	one.await(t)
	two.before = func(b *formation.Box) { b.AnswerWithin(patience) }
	s.start(two, s.hints()[0])
	known := time.NewTicker(10 * time.Millisecond)
	defer known.Stop()
	for until := time.Now().Add(30 * time.Second); len(two.Others()) == 0; <-known.C {
		if time.Now().After(until) {
			t.Fatal("two does not know one within 30 s")
		}
	}
	ask := func(path string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, formation.PathOn(one.Fingerprint(), path), strings.NewReader("data"))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := two.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		body, _ := io.ReadAll(answer.Body)
		return answer.StatusCode, string(body)
	}
	if code, text := ask("/v1-atoll/all/a"); code != http.StatusOK || text != "a:data" {
		t.Errorf("for all: %d %s", code, text)
	}
	if code, _ := ask("/v1-atoll/members/a"); code == http.StatusOK {
		t.Error("a box without a seat was answered what is for members")
	}
	one.SetSeats(seatsOf{two.Fingerprint(): true})
	if code, text := ask("/v1-atoll/members/b"); code != http.StatusOK || text != "b:data" {
		t.Errorf("for members: %d %s", code, text)
	}
	// A box with a slow disk answers late.
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, formation.PathOn(one.Fingerprint(), "/v1-atoll/slow/c"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if answer, err := two.Client().Do(r); err == nil {
		answer.Body.Close()
		t.Error("a client waits for ever")
	}
	transfers := two.Transfers()
	defer transfers.CloseIdleConnections()
	answer, err := transfers.Do(r)
	if err != nil {
		t.Fatalf("an answer that takes its time: %v", err)
	}
	answer.Body.Close()
}

// Who takes a till has the token of agents. It tells where the site is and what the time is there, and gives neither a seat nor the keys.
func TestWhatTheTokenOfAgentsOpens(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 1)}
	server := s.add()
	server.before = func(b *formation.Box) {
		answer := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		b.Handle("GET /v1-atoll/all", false, answer)
		b.Handle("GET /v1-atoll/members", true, answer)
	}
	s.start(server)
	server.await(t)
	if _, _, err := pki.EnsureTokens(server.dir, server.authority(t), "secret-of-servers", "secret-of-agents"); err != nil {
		t.Fatal(err)
	}
	anybody := &giver{free: true, granted: map[string]bool{}}
	server.SetSeats(anybody)
	till := formation.FinderConfig{Token: s.token.Agents(), Name: "till", Folder: t.TempDir(), Hints: s.hints(), Links: func() ([]net.Interface, error) { return nil, nil }}
	f, err := formation.NewFinder(till, quiet)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := f.Find(t.Context()); err != nil {
		t.Fatal(err)
	}
	client := f.Client()
	defer client.CloseIdleConnections()
	for what, want := range map[string]int{
		"GET /v1/site": http.StatusOK, "GET /v1-atoll/all": http.StatusOK, "GET /v1-atoll/members": http.StatusForbidden,
		"POST /v1/seat": http.StatusForbidden, "GET /v1/shared": http.StatusForbidden, "POST /v1/box": http.StatusForbidden,
	} {
		method, path, _ := strings.Cut(what, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, formation.PathOn(server.Fingerprint(), path), strings.NewReader(`{"name":"till"}`))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != want {
			t.Errorf("%s: %d, not %d", what, answer.StatusCode, want)
		}
	}
	if len(anybody.granted) > 0 {
		t.Error("a seat was given")
	}
}

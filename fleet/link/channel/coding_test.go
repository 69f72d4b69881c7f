package channel_test

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
)

func TestControlDocumentsAreCompressedAndComeOutAsTheyWere(t *testing.T) {
	h := startHub(t, nil)
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	d := wire.Desired{Site: "store-1", Generation: 3, Release: "r-000001", Commit: "\u2028<&>", IssuedAt: time.Now().UTC()}
	var apps []wire.AppStatus
	for i := range 30 {
		digest := wire.DigestOf([]byte(fmt.Sprint(i)))
		d.Apps = append(d.Apps, wire.App{Name: fmt.Sprint("app", i), Bundle: digest, Size: 1000, Variables: map[string]any{"name": "Köln"}})
		apps = append(apps, wire.AppStatus{Name: fmt.Sprint("app", i), Bundle: digest, Wanted: digest, State: wire.StateHealthy})
	}
	env, err := wire.SealDesired(&d, private)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := json.Marshal(env)
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan wire.Report, 1)
	h.handle(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case wire.PathDesired:
			if r.URL.RawQuery == "" {
				_, _ = w.Write(plain)
			} else {
				_ = json.NewEncoder(w).Encode(channel.EnvelopeFor(w, env))
			}
		case wire.PathReport:
			var report wire.Report
			if err := wire.Decode(r.Body, wire.MaxReport, &report); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
			got <- report
			_, _ = io.WriteString(w, "{}")
		}
	})
	s := h.site(t, "store-1", "n1", 1, nil)
	s.online(t)
	var read int64
	for _, query := range []string{"", "?prepared"} {
		before := s.Status()
		answer, err := s.http.Get(channel.BaseURL + wire.PathDesired + query)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		var back wire.Envelope
		if err := wire.Decode(answer.Body, wire.MaxEnvelope, &back); err != nil {
			t.Fatal(err)
		}
		if _, err := wire.OpenDesired(back, []wire.PublicKey{wire.NamePublicKey(public)}, "store-1"); err != nil {
			t.Fatalf("what was signed came out as something else: %v", err)
		}
		read = max(read, s.Status().In-before.In)
	}
	report, err := json.Marshal(wire.Report{Epoch: 1, Generation: 3, Apps: apps, All: true})
	if err != nil {
		t.Fatal(err)
	}
	before := s.Status()
	sent, err := s.http.Post(channel.BaseURL+wire.PathReport, "application/json", strings.NewReader(string(report)))
	if err != nil || sent.StatusCode != http.StatusOK {
		t.Fatalf("%v %v", sent, err)
	}
	sent.Body.Close()
	if r := <-got; len(r.Apps) != 30 || r.Apps[7] != apps[7] {
		t.Errorf("the hub read %+v", r)
	}
	wrote := s.Status().Out - before.Out
	t.Logf("30 apps: desired state %d bytes of %d, report %d of %d", read, len(plain), wrote, len(report))
	if read > int64(len(plain))*6/10 || wrote > int64(len(report))*6/10 {
		t.Error("not compressed")
	}
}

func TestBombIsNoDocument(t *testing.T) {
	h := startHub(t, nil)
	h.handle(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") })
	s := h.site(t, "store-1", "n1", 1, nil)
	s.online(t)
	post := func() int {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, channel.BaseURL+wire.PathReport, strings.NewReader(`{"x":"`+strings.Repeat("a", 64<<20)+`"}`))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := s.http.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		return answer.StatusCode
	}
	if answer, err := s.http.Post(channel.BaseURL+wire.PathReport, "", strings.NewReader("{}")); err != nil || answer.StatusCode != http.StatusOK {
		t.Fatal(err)
	}
	if status := post(); status != http.StatusBadRequest { // 64 MiB that came as some KiB
		t.Errorf("the hub answers %d", status)
	}
}

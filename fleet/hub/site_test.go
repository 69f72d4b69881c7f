package hub_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/proof"
)

// shop is a site that has everything but a cluster: what it is told to run is healthy at once.
type shop struct {
	t      *testing.T
	id     enrol.Identity
	client *channel.Client
	cancel context.CancelFunc
	ended  chan struct{}

	mu      sync.Mutex
	desired *wire.Desired
	bundles map[wire.Digest][]byte
	sick    map[string]string // app, why
	failed  error
	level   int                               // in the hello
	amend   func(*wire.Desired, *wire.Report) // called with mu held, before a report is sent
	poke    func()

	kubernetes string // in the hello
	manual     bool   // the test sends all reports; set before the shop connects
}

// enrolShop lets a site in with a token.
func enrolShop(t *testing.T, name, token string) enrol.Identity {
	t.Helper()
	id, err := enrol.NewIdentity(shared.url)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := enrol.Client{URL: shared.url}.Enrol(t.Context(), id, enrol.Request{Token: token, Site: name, Node: "n1"})
	if err != nil {
		t.Fatalf("enrol %s: %v", name, err)
	}
	id.Site, id.Certificate, id.Keys, id.Roots = answer.Site, answer.Certificate, answer.Keys, answer.Roots
	return id
}

func open(t *testing.T, id enrol.Identity, options ...func(*shop)) *shop {
	t.Helper()
	return openWith(t, id, func(*http.ServeMux) {}, options...)
}

// openWith adds what the hub may ask of the site.
func openWith(t *testing.T, id enrol.Identity, more func(*http.ServeMux), options ...func(*shop)) *shop {
	t.Helper()
	s := &shop{t: t, id: id, level: wire.Capability, bundles: map[wire.Digest][]byte{}, sick: map[string]string{}, ended: make(chan struct{})}
	for _, set := range options {
		set(s)
	}
	pokes := http.NewServeMux()
	wake := make(chan struct{}, 1)
	poke := func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
	s.poke = poke
	pokes.HandleFunc("POST "+wire.PathPoke, func(http.ResponseWriter, *http.Request) { poke() })
	more(pokes)
	trust, err := proof.Trust(shared.url, id.Roots)
	if err != nil {
		t.Fatal(err)
	}
	s.client = channel.NewClient(channel.ClientConfig{
		URL: shared.url,
		Identity: func() (channel.Identity, error) {
			cert, err := id.TLS()
			return channel.Identity{Certificate: cert, TLS: trust}, err
		},
		Hello:   s.hello,
		Handler: pokes,
		Online:  func(context.Context) { poke() },
		Log:     slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	s.cancel = cancel
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-wake:
			}
			err := s.sync(ctx)
			s.mu.Lock()
			s.failed = err
			s.mu.Unlock()
		}
	})
	running.Go(func() { _ = s.client.Run(ctx, func() {}) })
	go func() { running.Wait(); close(s.ended) }()
	t.Cleanup(s.close)
	return s
}

func (s *shop) close() {
	s.cancel()
	<-s.ended
}

func (s *shop) hello() wire.Hello {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := wire.Hello{Site: s.id.Site, Node: "n1", Epoch: 1, Versions: wire.Versions{Atoll: "test", Wire: wire.Version}, Time: time.Now()}
	h.Versions.Kubernetes, h.Versions.Capability = s.kubernetes, s.level
	if s.desired != nil {
		h.Generation = s.desired.Generation
	}
	return h
}

// ask sends a request to the hub over the channel.
func (s *shop) ask(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(data)
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://hub"+path, body)
	if err != nil {
		return err
	}
	answer, err := s.client.RoundTrip(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	data, err := io.ReadAll(answer.Body)
	if err != nil {
		return err
	}
	if answer.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s: %s", method, path, answer.Status, data)
	}
	if raw, ok := out.(*[]byte); ok {
		*raw = data
		return nil
	}
	return wire.Unmarshal(data, out)
}

// sync does what a site does after a poke.
func (s *shop) sync(ctx context.Context) error {
	var welcome wire.Welcome
	if err := s.ask(ctx, http.MethodPost, wire.PathHello, s.hello(), &welcome); err != nil {
		return err
	}
	if welcome.Generation == 0 || s.manual {
		return nil
	}
	var envelope wire.Envelope
	if err := s.ask(ctx, http.MethodGet, wire.PathDesired, nil, &envelope); err != nil {
		return err
	}
	desired, err := wire.OpenDesired(envelope, s.id.Keys, s.id.Site)
	if err != nil {
		return err
	}
	report := wire.Report{Epoch: 1, Generation: desired.Generation, All: true, Time: time.Now()}
	for _, app := range desired.Apps {
		var bundle []byte
		if err := s.ask(ctx, http.MethodGet, wire.PathBlobs+string(app.Bundle), nil, &bundle); err != nil {
			return err
		}
		if wire.DigestOf(bundle) != app.Bundle || int64(len(bundle)) != app.Size {
			return errors.New("a bundle is not the one that was asked for")
		}
		st := wire.AppStatus{Name: app.Name, Bundle: app.Bundle, Wanted: app.Bundle, State: wire.StateHealthy, Since: time.Now()}
		s.mu.Lock()
		s.bundles[app.Bundle] = bundle
		if why, ok := s.sick[app.Name]; ok {
			st.State, st.Text = wire.StateFailed, why
		}
		s.mu.Unlock()
		if app.Unfit != "" {
			st.Bundle, st.State, st.Text = "", wire.StateFailed, app.Unfit
		}
		report.Apps = append(report.Apps, st)
	}
	s.mu.Lock()
	if s.amend != nil {
		s.amend(desired, &report)
	}
	report.States = wire.StatesHash(report.Apps)
	s.desired = desired
	s.mu.Unlock()
	var received wire.Received
	return s.ask(ctx, http.MethodPost, wire.PathReport, report, &received)
}

// now returns what the site was told last.
func (s *shop) now() (wire.Desired, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.desired == nil {
		return wire.Desired{}, s.failed
	}
	return *s.desired, s.failed
}

func status(t *testing.T, name string) map[string]any {
	t.Helper()
	o, err := shared.objects.Resource(sitesResource).Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	st, _, _ := unstructured.NestedMap(o.Object, "status")
	return st
}

func awaitPhase(t *testing.T, name, phase string) {
	t.Helper()
	eventually(t, name+" "+phase, func() string {
		if got := status(t, name)["phase"]; got != phase {
			return fmt.Sprintf("the phase is %v", got)
		}
		return ""
	})
}

// A site comes in with its token, is connected, and is out within seconds when its key is revoked.
func TestEnrolment(t *testing.T) {
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site("enrol-a", map[string]any{"region": "south"}, nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "enrol-a"}, &made)
	if !strings.Contains(made.Text, made.ID) || made.URL != shared.url {
		t.Errorf("token: %+v", made)
	}
	shop := open(t, enrolShop(t, "", made.Text))
	awaitPhase(t, "enrol-a", "Connected")
	if st := status(t, "enrol-a"); st["node"] != "n1" || st["agent"] != "test" || st["enrolledAt"] == nil {
		t.Errorf("status: %v", st)
	}
	// The token was for one use.
	thief, err := enrol.NewIdentity(shared.url)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := (enrol.Client{URL: shared.url}).Enrol(t.Context(), thief, enrol.Request{Token: made.Text, Site: "enrol-a", Node: "thief"}); err == nil {
		t.Error("a second key came in with the token")
	}
	// It goes and comes back.
	shop.close()
	awaitPhase(t, "enrol-a", "Away")
	shop = open(t, shop.id)
	awaitPhase(t, "enrol-a", "Connected")

	admin(t, http.MethodPost, "/v1/sites/enrol-a/revoke", hubapi.Revocation{Reason: "stolen"}, nil)
	eventually(t, "the session of a revoked site", func() string {
		if shop.client.Status().Online {
			return "still online"
		}
		return ""
	})
	if st := status(t, "enrol-a"); st["phase"] != "Revoked" {
		t.Errorf("status: %v", st)
	}
	again := open(t, shop.id)
	eventually(t, "refusal", func() string {
		if e := again.client.Status().Error; strings.Contains(e, "stolen") {
			return ""
		}
		return fmt.Sprintf("%+v", again.client.Status())
	})
}

// A box is stolen, with the token of its group on it. The site is revoked, and later deleted: its name does not come back with any token of a group.
func TestRevokedNameStaysRevoked(t *testing.T) {
	group := func() string {
		t.Helper()
		var made hubapi.MadeToken
		admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Uses: 5}, &made)
		return made.Text
	}
	enrolAs := func(token, name string) (wire.Enrolled, error) {
		t.Helper()
		thief, err := enrol.NewIdentity(shared.url)
		if err != nil {
			t.Fatal(err)
		}
		return enrol.Client{URL: shared.url, Roots: shared.config.CAData}.Enrol(t.Context(), thief, enrol.Request{Token: token, Site: name, Node: "n1"})
	}
	stolen := group()
	shop := open(t, enrolShop(t, "stolen-a", stolen))
	neighbour := open(t, enrolShop(t, "stolen-b", stolen))
	awaitPhase(t, "stolen-a", "Connected")
	awaitPhase(t, "stolen-b", "Connected")
	var done hubapi.Revoked
	admin(t, http.MethodPost, "/v1/sites/stolen-a/revoke", hubapi.Revocation{Reason: "stolen"}, &done)
	if done.Ended == nil || len(done.Ended.Uses) != 2 {
		t.Errorf("what came with the token: %+v", done.Ended)
	}
	for range 2 { // before and after the site is deleted
		for _, name := range []string{"stolen-a", "stolen-nobody"} {
			if answer, err := enrolAs(stolen, name); err != nil || !answer.Waiting {
				t.Errorf("the thief as %s: %+v, %v", name, answer, err)
			}
		}
		if _, err := enrolAs(group(), "stolen-a"); err == nil || !strings.Contains(err.Error(), "was revoked") {
			t.Errorf("the revoked name with another token of a group: %v", err)
		}
		err := shared.objects.Resource(sitesResource).Delete(t.Context(), "stolen-a", metav1.DeleteOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			t.Fatal(err)
		}
	}
	shop.close()
	again := open(t, shop.id)
	eventually(t, "the old key is refused", func() string {
		if e := again.client.Status().Error; strings.Contains(e, "stolen") {
			return ""
		}
		return fmt.Sprintf("%+v", again.client.Status())
	})
	if !neighbour.client.Status().Online {
		t.Error("the neighbour, who came with the same token, is out too")
	}
	var own hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "stolen-a"}, &own)
	if answer, err := enrolAs(own.Text, ""); err != nil || answer.Site != "stolen-a" {
		t.Errorf("the shop with a token of its own: %+v, %v", answer, err)
	}
}

// A token of a group brings sites that nobody declared, with its labels; who has no token waits for a person.
func TestGroupsAndWaitingRoom(t *testing.T) {
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Labels: map[string]string{"group": "south"}, Uses: 2}, &made)
	open(t, enrolShop(t, "group-a", made.Text))
	open(t, enrolShop(t, "group-b", made.Text))
	awaitPhase(t, "group-a", "Connected")
	awaitPhase(t, "group-b", "Connected")
	list, err := shared.objects.Resource(sitesResource).List(t.Context(), metav1.ListOptions{LabelSelector: "group=south", FieldSelector: "status.phase=Connected"})
	if err != nil || len(list.Items) != 2 {
		t.Errorf("sites of the group: %d, %v", len(list.Items), err)
	}
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site("group-c", nil, nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Uses: 2}, &made)
	thief, err := enrol.NewIdentity(shared.url)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first refusal leaves nothing that would help
		if _, err := (enrol.Client{URL: shared.url}).Enrol(t.Context(), thief, enrol.Request{Token: made.Text, Site: "group-c"}); err == nil || !strings.Contains(err.Error(), "needs one of its own") {
			t.Errorf("a declared site came in with a token of a group: %v", err)
		}
	}

	id, err := enrol.NewIdentity(shared.url)
	if err != nil {
		t.Fatal(err)
	}
	ask := func() wire.Enrolled {
		t.Helper()
		answer, err := enrol.Client{URL: shared.url, Roots: shared.config.CAData}.Enrol(t.Context(), id, enrol.Request{Site: "wait-a", Node: "n1"})
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
	first := ask()
	var waiting struct{ Items []enrol.Waiting }
	admin(t, http.MethodGet, "/v1/waiting", nil, &waiting)
	if i := slices.IndexFunc(waiting.Items, func(w enrol.Waiting) bool { return w.ID == first.Code }); !first.Waiting || i < 0 || waiting.Items[i].Wish != "wait-a" {
		t.Fatalf("waiting room: %+v, %+v", first, waiting.Items)
	}
	admin(t, http.MethodPost, "/v1/waiting/"+first.Code+"/approve", hubapi.Approval{Site: "wait-a", Labels: map[string]string{"from": "room"}}, nil)
	if second := ask(); second.Waiting || second.Site != "wait-a" || len(second.Certificate) == 0 {
		t.Errorf("after the approval: %+v", second)
	}
	o, err := shared.objects.Resource(sitesResource).Get(t.Context(), "wait-a", metav1.GetOptions{})
	if err != nil || o.GetLabels()["from"] != "room" {
		t.Errorf("the site: %v, %v", o, err)
	}
}

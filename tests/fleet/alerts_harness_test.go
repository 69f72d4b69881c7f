package fleet_test

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/proof"
)

// mentions reports whether a text holds all the parts.
func mentions(text string, parts ...string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

// notice is a message that a webhook has accepted, with the fields that docs/fleet/alerts.md promises.
type notice struct {
	Type, Text string
	Data       struct {
		ID, Type, Summary, Site, Subject string
		Sites                            int
	}
	header http.Header
	body   []byte
	at     time.Time
}

// signedWith checks the signature as Standard Webhooks describes it.
func (n notice) signedWith(secret string) bool {
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, "whsec_"))
	mac := hmac.New(sha256.New, key)
	mac.Write(fmt.Appendf(nil, "%s.%s.%s", n.header.Get("webhook-id"), n.header.Get("webhook-timestamp"), n.body))
	return err == nil && n.header.Get("webhook-signature") == "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// webhook collects the hub's messages. Like a proper receiver, it ignores an ID that it has seen.
type webhook struct {
	t    *testing.T
	url  string
	down atomic.Bool

	mu      sync.Mutex
	notices []notice
}

// newWebhook serves on a listener, or on loopback if that is nil.
func newWebhook(t *testing.T, listener net.Listener) *webhook {
	w := &webhook{t: t}
	server := httptest.NewUnstartedServer(w)
	if listener != nil {
		noError(t, server.Listener.Close())
		server.Listener = listener
	}
	server.Start()
	t.Cleanup(server.Close)
	w.url = server.URL
	return w
}

func (w *webhook) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	if w.down.Load() {
		http.Error(out, "maintenance of "+r.URL.Path, http.StatusServiceUnavailable)
		return
	}
	body, err := io.ReadAll(r.Body)
	n := notice{header: r.Header, body: body, at: time.Now()}
	if err := errors.Join(err, json.Unmarshal(body, &n)); err != nil { // as when the hub is killed
		http.Error(out, err.Error(), http.StatusBadRequest)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.ContainsFunc(w.notices, func(seen notice) bool { return seen.header.Get("webhook-id") == r.Header.Get("webhook-id") }) {
		w.notices = append(w.notices, n)
	}
}

// got returns the messages about a type of alert.
func (w *webhook) got(alertType string) []notice {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.notices), func(n notice) bool { return n.Data.Type != alertType })
}

// await waits for an event of an alert whose summary holds a text.
func (w *webhook) await(event, alertType, summary string) (found notice) {
	w.t.Helper()
	eventually(w.t, 3*time.Minute, event+" "+alertType+" with "+summary, func() error {
		var texts []string
		for _, n := range w.got(alertType) {
			if found = n; n.Type == "alert."+event && strings.Contains(n.Data.Summary, summary) {
				return nil
			}
			texts = append(texts, n.Text)
		}
		return fmt.Errorf("the webhook got %q", texts)
	})
	w.t.Logf("the webhook got:\n%s", found.Text)
	return found
}

func (w *webhook) wantMessages(alertType string, want int) {
	w.t.Helper()
	if got := w.got(alertType); len(got) != want {
		w.t.Errorf("%d messages about %s, want %d", len(got), alertType, want)
		for _, n := range got {
			w.t.Log(n.Text)
		}
	}
}

func receiverFile(t *testing.T, name, spec string) string {
	return write(t, fmt.Sprintf("apiVersion: fleet.atoll.dev/v1alpha1\nkind: Receiver\nmetadata: {name: %s}\nspec: %s\n", name, spec))
}

// awaitReceiver waits for a state with a message that holds a text.
func (h *hubProcess) awaitReceiver(name, state, message string) api.ReceiverStatus {
	h.t.Helper()
	var r api.Receiver
	eventually(h.t, time.Minute, "receiver "+name+" "+state, func() error {
		r = api.Receiver{}
		out, err := h.ask("kubectl", "get", "receiver", name, "-o", "json")
		if err = errors.Join(err, json.Unmarshal([]byte(out), &r)); err == nil && (r.Status.State != state || !strings.Contains(r.Status.Message, message)) {
			time.Sleep(time.Second)
			return fmt.Errorf("its status is %+v", r.Status)
		}
		return err
	})
	return r.Status
}

// scriptedSite keeps a real connection to the hub, and reports what a test says.
type scriptedSite struct {
	t      *testing.T
	client *http.Client
	silent atomic.Bool // the site has lost its power: nothing is sent, and no connection is closed
}

func newScriptedSite(h *hubProcess, name, label string) *scriptedSite {
	t, s := h.t, &scriptedSite{t: h.t}
	t.Helper()
	direct := func(*http.Request) (*url.URL, error) { return nil, nil }
	roots, rootsErr := os.ReadFile(h.caFile())
	trust, trustErr := proof.Trust(h.url(), roots)
	id, idErr := enrol.NewIdentity(h.url())
	noError(t, errors.Join(rootsErr, trustErr, idErr))
	token := h.atoll("fleet", "site", "add", "--servers", "0", "--label", label, name)
	enrolment := enrol.Client{URL: h.url(), Roots: roots, Proxy: direct}
	answer, err := enrolment.Enrol(t.Context(), id, enrol.Request{Token: token, Site: name, Node: "n1"})
	noError(t, err)
	id.Site, id.Certificate = answer.Site, answer.Certificate
	client := channel.NewClient(channel.ClientConfig{
		URL: h.url(), Proxy: direct, Dial: s.dial, Handler: http.NotFoundHandler(), Log: slog.New(slog.DiscardHandler),
		Online: func(ctx context.Context) { <-ctx.Done() },
		Hello: func() wire.Hello { // without a capability level, as a site of the first release
			return wire.Hello{Site: name, Node: "n1", Epoch: 1, Versions: wire.Versions{Atoll: "scripted", Wire: wire.Version, Capability: wire.Capability}, States: wire.StatesHash(nil), Time: time.Now()}
		},
		Identity: func() (channel.Identity, error) {
			certificate, err := id.TLS()
			return channel.Identity{Certificate: certificate, TLS: trust}, err
		},
	})
	var wg sync.WaitGroup
	wg.Go(func() { _ = client.Run(t.Context(), func() {}) }) // ends with the test
	t.Cleanup(wg.Wait)
	s.client = &http.Client{Transport: client, Timeout: 10 * time.Second}
	return s
}

func (s *scriptedSite) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return silenceable{conn, &s.silent}, nil
}

type silenceable struct {
	net.Conn
	silent *atomic.Bool
}

func (c silenceable) Write(p []byte) (int, error) {
	if c.silent.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (s *scriptedSite) report(r wire.Report) {
	s.t.Helper()
	r.Epoch, r.States, r.Time = 1, wire.StatesHash(r.Apps), time.Now()
	body, err := json.Marshal(r)
	noError(s.t, err)
	eventually(s.t, 2*time.Minute, "a site's report", func() error {
		response, err := s.client.Post(channel.BaseURL+wire.PathReport, "application/json", bytes.NewReader(body))
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})
}

// threeNodes returns the nodes of a site. The one named dead has been down for a minute.
func threeNodes(dead string) (nodes []wire.Node) {
	for _, name := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, wire.Node{Name: name, Role: "server", Ready: name != dead, Since: time.Now().Add(-time.Minute)})
	}
	return nodes
}

// impatientSites declares simulated sites that count as lost after five seconds.
func impatientSites(name string, count int, region string) string {
	var documents []string
	for i := range count {
		documents = append(documents, fmt.Sprintf("site: %s-%05d\nlabels: {region: %s}\nnetwork: {mayBeAwayFor: 5s}\n", name, i, region))
	}
	return strings.Join(documents, "---\n")
}

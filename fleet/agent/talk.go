package agent

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/hostupdate"
	"github.com/atollhq/atoll/fleet/agent/journal"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/probation"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/agent/runs"
	"github.com/atollhq/atoll/fleet/agent/runs/runsite"
	"github.com/atollhq/atoll/fleet/agent/turns"
	"github.com/atollhq/atoll/fleet/agent/uplink"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/fleet/internal/tradereport"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/parcel"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/retry"
)

// talk is the conversation with the hub, while this server leads.
type talk struct {
	cfg       Config
	depot     *depot.Depot
	store     *content.Store
	states    *report.States
	boxes     *report.Nodes
	reach     http.Handler
	epoch     uint64
	client    *channel.Client
	http      *http.Client
	poked     chan struct{}
	activator *activator.Activator
	judge     *probation.Judge // nil at a site without a verdict
	orders    *orders
	services  services
	hosts     *hostupdate.Driver
	runs      *runsite.Runner
	runImages *runs.Images
	verdict   tradereport.Watch
	reassess  chan struct{} // ends the pause between two verdicts
	uplink    *uplink.Monitor
	devices   report.Devices
	journal   *journal.Journal // nil at a site without a verdict
	move      moveNotice
	moving    *sync.RWMutex // see Agent

	budget   atomic.Int64 // Welcome.BytesPerSecond
	greeted  atomic.Bool  // the hub has answered a hello
	all      bool         // the hub wants the states of all apps
	reported int64        // generation that the hub knows to be accepted
	hold     wire.Hold    // that the hub knows of
	link     wire.Uplink  // as well
	turn     wire.Turn    // as well
}

func newTalk(a *Agent, s *report.States, b *report.Nodes, link *uplink.Monitor, epoch uint64) *talk {
	t := &talk{cfg: a.cfg, depot: a.depot, store: a.store, states: s, boxes: b, reach: a.reach, epoch: epoch, poked: make(chan struct{}, 1)}
	t.moving, t.reassess = &a.moving, make(chan struct{}, 1)
	t.services = newServices(t)
	t.journal = t.newJournal()
	t.runs, t.runImages = newRuns(a.cfg)
	t.hosts, t.uplink = hostupdate.New(), link
	t.client = channel.NewClient(channel.ClientConfig{
		URL: a.cfg.hubURL(), Identity: t.identity, Hello: t.hello, Proxy: a.cfg.Proxy, Handler: t.handler(), Online: t.online, Log: a.log,
		Dialed: link.Dialed,
	})
	t.http = &http.Client{Transport: t.client}
	return t
}

func (t *talk) run(ctx context.Context) {
	stop := make(chan struct{})
	go func() { // certificates that the hub takes for expired, whatever our clock says
		defer close(stop)
		for retry.Sleep(ctx, 5*time.Second) {
			if s := t.client.Status(); expired(&s) {
				t.cfg.Identity.Renew()
			}
		}
	}()
	_ = t.client.Run(ctx, func() {}) // ends with ctx
	<-stop
}

// expired tells whether the hub waits for a new certificate, which the site fetches by itself.
func expired(s *channel.Status) bool { return strings.Contains(s.Error, enrol.ErrExpired.Error()) }

func (t *talk) identity() (channel.Identity, error) {
	id, ok := t.cfg.Identity.Identity()
	if !ok {
		return channel.Identity{}, errors.New("this site has not enrolled at the hub yet")
	}
	certificate, err := id.TLS()
	if err != nil {
		return channel.Identity{}, err
	}
	trust, err := t.cfg.trust(id)
	return channel.Identity{Certificate: certificate, TLS: trust}, err
}

func (t *talk) hello() wire.Hello {
	id, _ := t.cfg.Identity.Identity()
	_, hash := t.states.All()
	h := wire.Hello{Site: id.Site, Node: t.cfg.Node, Epoch: t.epoch, Versions: t.cfg.Versions, States: hash, Patches: true, Time: time.Now().UTC()}
	if now := t.depot.Current(); now != nil {
		h.Generation = now.Generation
	}
	return h
}

// handler answers the hub: it may say that there is something new, and bring what people ask of the site's API.
func (t *talk) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+wire.PathPoke, func(w http.ResponseWriter, r *http.Request) {
		var p wire.Poke
		if err := wire.Decode(r.Body, wire.MaxHello, &p); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		pace.Poke(t.poked)
	})
	mux.Handle("POST "+sitemove.Path, &t.move)
	mux.Handle(wire.PathReach+"/", t.reach)
	mux.Handle(wire.PathSessions, reach.Sessions(t.cfg.Sessions))
	mux.Handle(flow.Prefix, t.services)
	mux.Handle(runapi.Path, t.runs)
	return mux
}

// online is the life of one connection: say hello, fetch, report, and again when somebody has news.
func (t *talk) online(ctx context.Context) {
	backoff := retry.Backoff{First: t.cfg.Pace.Retry, Max: 5 * time.Minute}
	defer t.hosts.SetOrder(nil)
	hello := true
	if t.journal != nil {
		t.journal.Reconnected()
	}
	if t.hold != (wire.Hold{}) || t.link != (wire.Uplink{}) {
		t.reported = 0 // the hub may have started anew, and the hash of the states covers neither
	}
	for ctx.Err() == nil {
		err := t.round(ctx, hello)
		if err != nil {
			pause := backoff.Next()
			if ctx.Err() == nil {
				t.cfg.Log.Warn("exchange with the hub", "err", err, "retry", pause)
			}
			if !retry.Sleep(ctx, pause) {
				return
			}
			hello = true
			continue
		}
		backoff.Reset()
		timer := time.NewTimer(t.cfg.Pace.Hello)
		select {
		case <-t.poked:
			hello = true
		case <-timer.C:
			hello = true
		case <-t.states.Changed:
			hello = false
			retry.Sleep(ctx, t.cfg.Pace.Report) // what follows at once goes with it
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

func (t *talk) round(ctx context.Context, hello bool) error {
	if hello {
		welcome, err := t.sayHello(ctx)
		if err != nil {
			return err
		}
		t.greeted.Store(true)
		t.verdict.Resend() // the hub takes it for old after each break of the connection
		t.devices.Resend()
		t.client.Obey(welcome)
		t.hosts.SetOrder(welcome.HostUpdate)
		t.budget.Store(welcome.BytesPerSecond)
		t.all = t.all || welcome.Report
		t.states.ShowKept(welcome.Kept)
		// Before any release: a blank site must not start its apps on empty volumes.
		if err := t.orders.exchange(ctx, t, &welcome); err != nil && welcome.Orders {
			return err
		}
		t.activator.Contact.Heard(welcome.Generation, cmp.Or(welcome.Time, t.cfg.Now()))
		now := t.depot.Assigned()
		if welcome.Generation > 0 && (now == nil || now.Generation != welcome.Generation || releases.Unreadable(t.cfg.Identity, now, t.store.Read) || t.depot.LostAssignment()) {
			err = t.fetch(ctx, welcome)
		}
		t.activator.Wake()
		if err != nil {
			return errors.Join(err, t.report(ctx))
		}
	}
	return errors.Join(t.report(ctx), t.orders.exchange(ctx, t, nil))
}

func (t *talk) sayHello(ctx context.Context) (wire.Welcome, error) {
	var w wire.Welcome
	return w, t.call(ctx, http.MethodPost, wire.PathHello, t.hello(), wire.MaxHello, &w)
}

// desired returns the document that a welcome speaks of, checked.
func (t *talk) desired(ctx context.Context, welcome wire.Welcome) (env wire.Envelope, want *wire.Desired, err error) {
	id, ok := t.cfg.Identity.Identity()
	if !ok {
		return env, nil, errors.New("this site has not enrolled at the hub yet")
	}
	if have := t.depot.Assigned(); have != nil && have.Site == id.Site && welcome.Patch != nil {
		if env, want, err = t.applyPatch(id, have, welcome); err == nil {
			return env, want, nil
		}
		t.cfg.Log.Debug("a patch does not fit, the release is fetched", "err", err)
	}
	return t.fetchDesired(ctx, id)
}

// fetch gets what the hub wants, whole, and accepts it.
func (t *talk) fetch(ctx context.Context, welcome wire.Welcome) error {
	t.moving.RLock()
	defer t.moving.RUnlock()
	env, want, err := t.desired(ctx, welcome)
	if err != nil {
		return err
	}
	had := map[string]wire.Digest{}
	var others []wire.Digest
	before := t.depot.Assigned()
	if before != nil {
		for _, a := range before.Apps {
			had[a.Name] = a.Bundle
			others = append(others, a.Bundle)
		}
	}
	have := func(a wire.App) []wire.Digest {
		list := others
		if old, ok := had[a.Name]; ok {
			list = append([]wire.Digest{old}, others...)
		}
		return list[:min(len(list), 4)]
	}
	if err := t.fetchParcel(ctx, want.Apps, have); err != nil {
		t.cfg.Log.Debug("blobs are fetched one by one", "err", err)
	}
	client := content.Client{HTTP: t.http, Base: channel.BaseURL, Store: t.store}
	for _, a := range want.Apps { // what is here already costs nothing
		if err := client.Fetch(ctx, a.Bundle, a.Size, have(a)...); err != nil {
			return fmt.Errorf("release %s, app %s: %w", want.Release, a.Name, err)
		}
	}
	t.activator.Contact.Fetched(want.Generation)
	if _, err := t.activator.Review(ctx, &activator.Assignment{Env: env, Desired: want}); err != nil {
		return err
	}
	t.cfg.Log.Info("release accepted", "release", want.Release, "generation", want.Generation, "apps", len(want.Apps))
	return nil
}

// fetchParcel gets the small ones of the bundles that are not here in one answer. What it does not bring is fetched one by one.
func (t *talk) fetchParcel(ctx context.Context, apps []wire.App, have func(wire.App) []wire.Digest) error {
	var q parcel.Request
	sizes := map[wire.Digest]int64{}
	for _, a := range apps {
		if _, err := t.store.Stat(a.Bundle); err == nil || sizes[a.Bundle] > 0 || a.Size > parcel.MaxBytes || len(q.Blobs) == parcel.MaxBlobs {
			continue
		}
		sizes[a.Bundle] = a.Size
		q.Blobs = append(q.Blobs, parcel.Wish{Digest: a.Bundle, Have: have(a)})
	}
	if len(q.Blobs) < 2 {
		return nil
	}
	data, err := json.Marshal(q)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, channel.BaseURL+wire.PathParcel, bytes.NewReader(data))
	if err != nil {
		return err
	}
	answer, err := t.http.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("the hub answers %s", answer.Status)
	}
	return parcel.ReadConcurrently(answer.Body, func(f parcel.Frame) error {
		size, asked := sizes[f.Digest]
		if !asked || f.Body == nil {
			return nil
		}
		return t.unpack(f, size)
	})
}

// unpack keeps a blob of a parcel, if it is the one that was asked for.
func (t *talk) unpack(f parcel.Frame, size int64) error {
	data := f.Body
	if kind, dict, _ := strings.Cut(f.Coding, ";dict="); kind == "zstd" {
		var dictionary []byte
		var err error
		if dict != "" {
			if dictionary, err = t.store.Read(wire.Digest(dict)); err != nil {
				return err
			}
		}
		if data, err = content.Decompress(f.Body, dictionary, size); err != nil {
			return err
		}
	}
	if wire.DigestOf(data) != f.Digest {
		return fmt.Errorf("what arrived is not blob %s", f.Digest.Short())
	}
	_, err := t.store.Put(data)
	return err
}

// report sends what has changed, if anything has.
func (t *talk) report(ctx context.Context) error {
	for range 2 {
		review := t.states.Reviewed() // before the states, which are then at least as new as its generation
		if review == nil || t.all && !t.states.Whole() {
			return nil // it follows when every app has a state
		}
		apps, gone, hash := t.states.Unsent(t.all)
		r := wire.Report{Epoch: t.epoch, All: t.all, Apps: apps, Gone: gone, States: hash, Time: time.Now().UTC()}
		r.Generation = review.Generation
		if review.Hold != (wire.Hold{}) {
			r.Hold = &review.Hold
		}
		r.Nodes = t.boxes.Unsent(t.all, time.Now())
		r.Retired = t.boxes.UnsentRetired(t.all)
		r.Storage = t.orders.storage.Unsent(ctx, t.all)
		r.Trade = t.verdict.Unsent()
		r.Devices = t.devices.Unsent()
		r.HostUpdate = t.hosts.Unsent()
		r.Turn = turns.Report(t.cfg.Operations)
		link := t.uplink.State()
		r.Uplink = link.Report()
		var history journal.Unsent
		if t.journal != nil {
			history = t.journal.Unsent(ctx)
			r.History = &history.History
		}
		if len(apps) == 0 && len(gone) == 0 && !t.all && len(r.Nodes)+len(r.Retired) == 0 && r.Storage == nil && r.Trade == nil &&
			r.Devices == nil && r.HostUpdate == nil && r.Generation == t.reported && review.Hold == t.hold && link.Link == t.link &&
			r.Turn == t.turn && !history.News() {
			return nil
		}
		var received wire.Received
		if err := t.call(ctx, http.MethodPost, wire.PathReport, r, wire.MaxHello, &received); err != nil {
			return err
		}
		t.states.Confirm(apps, gone)
		t.boxes.Confirm(r.Nodes, time.Now())
		t.boxes.ConfirmRetired(r.Retired)
		t.orders.storage.Confirm(r.Storage)
		t.verdict.Confirm(r.Trade)
		t.devices.Confirm(r.Devices)
		t.hosts.Confirm(r.HostUpdate)
		if t.journal != nil {
			t.journal.Confirm(ctx, history)
		}
		t.reported, t.hold, t.link, t.turn = r.Generation, review.Hold, link.Link, r.Turn
		t.all = received.All && !r.All
		if !t.all {
			return nil
		}
	}
	return nil
}

func (t *talk) call(ctx context.Context, method, path string, body any, limit int64, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, pace.RequestTimeout)
	defer cancel()
	var data []byte
	if body != nil {
		var err error
		if data, err = json.Marshal(body); err != nil {
			return err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, channel.BaseURL+path, bytes.NewReader(data))
	if err != nil {
		return err
	}
	response, err := t.http.Do(r)
	if err != nil {
		return fmt.Errorf("ask the hub: %w", err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		var p wire.Problem
		if wire.Decode(response.Body, wire.MaxHello, &p) != nil || p.Detail == "" {
			p.Detail = response.Status
		}
		return hubRefusal{response.StatusCode, fmt.Errorf("the hub answers %s: %s", path, wire.OneLine(p.Detail))}
	}
	return wire.Decode(response.Body, limit, answer)
}

// hubRefusal is an answer of the hub that is an error.
type hubRefusal struct {
	status int
	error
}

package agent

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
)

const keyRecovery = "recovery"

// own is the key of the site's own apps in the maps below, where a guest's is its name.
const own = ""

// recoveryRecord is the site's part in restores, failovers and failbacks. It is in the datastore, so a site that was told
// to stop stays stopped without the hub, across restarts and changes of leader.
type recoveryRecord struct {
	Orders map[string]wire.Order `json:"orders,omitempty"`
	// Stopped holds from the first order to stop the site's own apps until their pods are allowed again.
	Stopped bool `json:"stopped,omitempty"`
	// Guests are the sites that may have namespaces here, each with its names for guest.Map.
	Guests map[string][]string `json:"guests,omitempty"`
	// Finished holds the last restore or removal, which is not done a second time.
	Finished map[string]wire.OrderProgress `json:"finished,omitempty"`
}

func readRecovery(ctx context.Context, kv KV) (r recoveryRecord, revision int64, err error) {
	data, revision, err := kv.Get(ctx, keyRecovery)
	if err == nil && data != nil {
		if err = records.RecoveryFormat.Check("the record of the site's recovery", data); err == nil {
			err = wire.Unmarshal(data, &r)
		}
	}
	return r, revision, err
}

// withOrders returns the record after the hub has given a site these orders.
func (r recoveryRecord) withOrders(site string, orders []wire.Order) recoveryRecord {
	r.Orders = map[string]wire.Order{}
	for _, order := range orders {
		if order.Site == site {
			r.Orders[own], r.Stopped = order, r.Stopped || order.Action != wire.ActionRun
			continue
		}
		r.Orders[order.Site] = order
		if _, known := r.Guests[order.Site]; !known && order.Action == wire.ActionRestore {
			r.Guests = withEntry(r.Guests, order.Site, nil)
		}
	}
	return r
}

// tasks returns what the site has to do. Without an order it runs its own apps, and keeps a guest's stopped.
func (r recoveryRecord) tasks() map[string]wire.Order {
	all := map[string]wire.Order{}
	if r.Stopped {
		all[own] = wire.Order{Action: wire.ActionRun}
	}
	for site := range r.Guests {
		all[site] = wire.Order{Site: site, Action: wire.ActionStop}
	}
	maps.Copy(all, r.Orders)
	return all
}

func (r recoveryRecord) scope(site string) transfer.Scope {
	if site == own {
		return transfer.Scope{Guests: slices.Sorted(maps.Keys(r.Guests))}
	}
	m := &guest.Map{Site: site, Hosts: r.Orders[site].Hosts}
	m.Add(r.Guests[site])
	return transfer.Scope{Guest: m}
}

// withEntry returns a copy of a map with one entry set. Readers of a record hold no lock, so its maps never change.
func withEntry[V any](m map[string]V, key string, value V) map[string]V {
	out := map[string]V{}
	maps.Copy(out, m)
	out[key] = value
	return out
}

// orders is the leader's copy of the record, and its exchange with the hub.
type orders struct {
	cfg      Config
	storage  *report.Storage
	settings *nodeSettings
	changed  func() // the record has changed
	report   func() // there is progress to report

	writing  sync.Mutex
	revision int64 // of record; negative while it has to be read

	mu       sync.Mutex
	record   recoveryRecord
	progress map[string]wire.OrderProgress

	// Used by the conversation with the hub alone:
	mustAsk      bool
	sent         []wire.OrderProgress
	sentTicket   []byte
	ticketAt     time.Time
	sentSettings *wire.NodeSettings
	settingsAt   time.Time
}

func (o *orders) current() recoveryRecord {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.record
}

// update reads the record if need be, and stores what edit makes of it.
func (o *orders) update(ctx context.Context, edit func(recoveryRecord) recoveryRecord) (err error) {
	o.writing.Lock()
	defer o.writing.Unlock()
	record, revision := o.current(), o.revision
	if revision < 0 {
		if record, revision, err = readRecovery(ctx, o.cfg.KV); err != nil {
			return err
		}
	}
	before, beforeErr := records.RecoveryFormat.Marshal(record)
	record = edit(record)
	after, err := records.RecoveryFormat.Marshal(record)
	if err = errors.Join(err, beforeErr); err != nil {
		return err
	}
	news := o.revision < 0
	if o.revision = revision; !bytes.Equal(before, after) {
		o.revision, news = -1, true // a write that fails may have arrived all the same
		ok, err := o.cfg.KV.Put(ctx, keyRecovery, after, revision)
		if err == nil && !ok {
			err = records.ErrOvertaken
		}
		if err != nil {
			return err
		}
	}
	if news {
		o.mu.Lock()
		o.record = record
		o.mu.Unlock()
		o.changed()
	}
	return nil
}

func (o *orders) Load(ctx context.Context) error {
	return o.update(ctx, func(r recoveryRecord) recoveryRecord { return r })
}

// WhyStopped says why the site's own apps do not run, or returns "".
func (o *orders) WhyStopped() string {
	r := o.current()
	if !r.Stopped {
		return ""
	}
	if order, ok := r.Orders[own]; ok && order.Action != wire.ActionRun {
		return "stopped: " + order.Reason
	}
	return "stopped, and about to start"
}

// say notes the progress of an order.
func (o *orders) say(site string, order wire.Order, p wire.OrderProgress) {
	p.ID, p.Site, p.Action, p.Text = order.ID, order.Site, order.Action, wire.OneLine(p.Text)
	o.mu.Lock()
	defer o.mu.Unlock()
	if !reflect.DeepEqual(o.progress[site], p) {
		o.progress = withEntry(o.progress, site, p)
		o.report()
	}
}

// reported returns the progress of the orders that are in force.
func (o *orders) reported() (all []wire.OrderProgress) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for site, p := range o.progress {
		if order, ok := o.record.Orders[site]; ok && order.ID == p.ID && order.Action == p.Action {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b wire.OrderProgress) int { return strings.Compare(a.Site, b.Site) })
	return all
}

// ticketRefresh is how often an unchanged ticket and settings are sent again, for a hub that was restored from an older backup.
const ticketRefresh = 24 * time.Hour

// exchange sends the site's news and takes its orders, if either side has anything to say. welcome is nil without a hello.
func (o *orders) exchange(ctx context.Context, t *talk, welcome *wire.Welcome) error {
	if err := o.Load(ctx); err != nil {
		return err
	}
	report := wire.RecoveryReport{Nonce: rand.Text(), Blank: t.depot.Assigned() == nil, Progress: o.reported()}
	ticket := o.storage.CurrentTicket() // after the progress: a finished backup must not be reported before its ticket
	if !bytes.Equal(ticket, o.sentTicket) || time.Since(o.ticketAt) > ticketRefresh {
		report.Ticket = ticket
	}
	// Orders that are lifted show in no Welcome, so a site that has some asks after every hello, until that succeeds.
	o.mustAsk = o.mustAsk || (welcome != nil && (welcome.Orders || len(o.current().Orders) > 0))
	if settings := o.settings.current(); !reflect.DeepEqual(settings, o.sentSettings) || time.Since(o.settingsAt) > ticketRefresh {
		report.Settings = settings
	}
	if !o.mustAsk && len(report.Ticket) == 0 && reflect.DeepEqual(report.Progress, o.sent) {
		if report.Settings == nil {
			return nil
		}
		report.Blank = false // whether blank nodes are held for a restore must not depend on when they send their settings
	}
	var envelope wire.Envelope
	err := t.call(ctx, http.MethodPost, wire.PathRecovery, report, wire.MaxRecovery, &envelope)
	refusal, refused := errors.AsType[hubRefusal](err)
	oldHub := refused && refusal.status == http.StatusNotFound && (welcome == nil || !welcome.Orders)
	if err != nil && !oldHub {
		return err
	}
	if !oldHub {
		id, _ := o.cfg.Identity.Identity()
		given, err := wire.ReadOrders(envelope, id.Keys, id.Site, report.Nonce)
		if errors.Is(err, wire.ErrSignature) {
			o.cfg.Identity.Renew()
		}
		if err == nil {
			err = o.update(ctx, func(r recoveryRecord) recoveryRecord { return r.withOrders(id.Site, given.Orders) })
		}
		if err != nil {
			return fmt.Errorf("orders from the hub: %w", err)
		}
		if given.BackUp {
			pace.Poke(o.storage.Missing)
		}
	}
	if report.Settings != nil {
		o.sentSettings, o.settingsAt = report.Settings, time.Now()
	}
	if o.sent, o.mustAsk = report.Progress, false; len(report.Ticket) > 0 {
		o.sentTicket, o.ticketAt = ticket, time.Now()
	}
	return nil
}

package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/loop"
)

// Gateway is the hub's end of the sites' connections.
type Gateway interface {
	// Enrolled returns a site's keys. Errors: enrol.ErrNotFound.
	Enrolled(ctx context.Context, site string) (enrol.Site, error)
	CreateToken(ctx context.Context, spec enrol.TokenSpec) error
	DeleteToken(ctx context.Context, id string) error
	SealOrders(o *wire.Orders) (wire.Envelope, error)
	// SealGuest signs a site's desired state, with its secrets encrypted to recipient.
	SealGuest(d *wire.Desired, recipient string) (wire.Envelope, error)
	// Poke makes a site say hello, if it is connected to this replica. Probe ends its session if it does not answer.
	Poke(ctx context.Context, site string)
	Probe(site string)
}

// Config is what a Service needs.
type Config struct {
	Sites      *sites.Store
	Gateway    Gateway
	ReadBundle func(wire.Digest) ([]byte, error)
	Leads      func() bool
	Audit      func(event, user string, facts ...any)
	Log        *slog.Logger
	// DeleteBackups removes what the hub stores of a site's backups.
	DeleteBackups func(ctx context.Context, site string) error
	// Repositories describes them, the most recently written last. Without it, the sites' word counts.
	Repositories func(ctx context.Context, site string) ([]backup.Summary, error)
	// Check looks for the objects of the backup that a restore would take; see sitebackups.Store.Check.
	Check func(ctx context.Context, site, repository string, before time.Time) (hubapi.BackupCheck, error)
	HubID string           // of this replica, as in SiteStatus.Hub
	Now   func() time.Time // nil is time.Now
}

// Service keeps the recoveries of a fleet.
type Service struct {
	cfg   Config
	store store

	// commands serialises what users ask for, which the leader serves: a check spans several records.
	commands sync.Mutex

	audits map[string]audit // by site; used by runAudits alone

	mu   sync.Mutex
	told map[string]wire.Digest // the orders that this replica last gave to each site that has any
}

// New returns a service.
func New(cfg Config) *Service {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Service{cfg: cfg, store: store{cfg.Sites}, told: map[string]wire.Digest{}}
}

// reconcileEvery costs an idle hub one query of an empty table, however many sites it has.
const reconcileEvery = 2 * time.Second

// Run advances the recoveries and notifies the sites that are connected to this replica, until ctx ends.
func (s *Service) Run(ctx context.Context, ready func()) error {
	ready()
	var auditing sync.WaitGroup
	defer auditing.Wait()
	auditing.Go(func() { s.runAudits(ctx) })
	for range loop.Every(ctx, reconcileEvery) {
		if err := s.reconcile(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("recoveries are not reconciled", "err", err)
		}
	}
	return nil
}

func (s *Service) reconcile(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var err error
	if s.cfg.Leads() {
		s.commands.Lock()
		err = s.advanceAll(ctx)
		s.commands.Unlock()
	}
	return errors.Join(err, s.notify(ctx))
}

// advanceAll brings records and statuses up to date. The caller holds s.commands.
func (s *Service) advanceAll(ctx context.Context) error {
	records, err := s.store.active(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range records {
		err := s.advance(ctx, r)
		for _, name := range r.sites() {
			err = errors.Join(err, s.writeStatus(ctx, records, name))
		}
		if err == nil && r.ended() {
			s.cfg.Log.Info("recovery has ended", "site", r.Site, "kind", r.Kind, "phase", r.Phase)
			err = s.store.archive(ctx, r)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s *Service) advance(ctx context.Context, r *record) error {
	if _, err := s.cfg.Sites.Get(ctx, r.Site); errors.Is(err, sites.ErrNotFound) { // a host stops a deleted site's apps
		return s.store.update(ctx, r, func(r *record) { r.Previous = nil; r.cancel() })
	}
	if r.Phase == hubapi.Done {
		return nil
	}
	source, sourceErr := s.site(ctx, r.From)
	target, targetErr := s.site(ctx, r.To)
	if err := errors.Join(sourceErr, targetErr); err != nil {
		return err
	}
	next, now := *r, s.cfg.Now()
	if next.advance(source, target, now); reflect.DeepEqual(&next, r) {
		return nil
	}
	return s.store.update(ctx, r, func(r *record) { r.advance(source, target, now) })
}

// site returns the state of a site; the zero value if there is no such site.
func (s *Service) site(ctx context.Context, name string) (site, error) {
	row, err := s.cfg.Sites.Get(ctx, name)
	if errors.Is(err, sites.ErrNotFound) {
		return site{}, nil
	}
	if err != nil {
		return site{}, err
	}
	keys, err := s.cfg.Gateway.Enrolled(ctx, name)
	if err != nil && !errors.Is(err, enrol.ErrNotFound) {
		return site{}, err
	}
	known, err := read[tickets](ctx, s.store, kindTickets, name)
	return site{
		connected: row.Status.Phase == api.PhaseConnected, capability: row.Status.AssumedCapability(),
		key: keys.Key, seal: keys.Seal, ticket: known.at(time.Time{}).Sealed, storage: row.Status.Storage, adopted: row.Status.Adopted,
		settings: row.BlankNodeSettings(), trade: row.Status.Verdict(s.cfg.Now()),
		nodes: nodesDigest(row.Status.Nodes), plainServers: row.PlainServers(),
	}, err
}

func (s *Service) key(ctx context.Context, name string) (string, error) {
	keys, err := s.cfg.Gateway.Enrolled(ctx, name)
	if errors.Is(err, enrol.ErrNotFound) {
		return "", nil
	}
	return keys.Key, err
}

func (s *Service) writeStatus(ctx context.Context, records []*record, name string) error {
	key, err := s.key(ctx, name)
	if err != nil {
		return err
	}
	want := statusOf(records, name, key)
	row, err := s.cfg.Sites.Get(ctx, name)
	if err == nil && (!reflect.DeepEqual(row.Status.Recovery, want) || !slices.Equal(row.Status.EncryptedData, encryptedData(records, row))) {
		err = s.cfg.Sites.Modify(ctx, name, func(row *api.Site) (bool, error) {
			row.Status.Recovery, row.Status.EncryptedData = want, encryptedData(records, row)
			return true, nil
		})
	}
	if errors.Is(err, sites.ErrNotFound) {
		return nil
	}
	return err
}

// notify pokes the sites whose orders differ from those that they were given last.
func (s *Service) notify(ctx context.Context) error {
	records, err := s.store.active(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	told := maps.Clone(s.told)
	s.mu.Unlock()
	names := slices.Collect(maps.Keys(told))
	for _, r := range records {
		names = append(names, r.sites()...)
	}
	slices.Sort(names)
	var pokes sync.WaitGroup
	defer pokes.Wait()
	for _, name := range slices.Compact(names) {
		key, err := s.key(ctx, name)
		if err != nil {
			return err
		}
		if digestOf(ordersOf(records, name, key)) != told[name] {
			pokes.Go(func() { s.cfg.Gateway.Poke(ctx, name) })
		}
	}
	return nil
}

func (s *Service) noteTold(name string, orders []wire.Order) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.told[name] = digestOf(orders); len(orders) == 0 {
		delete(s.told, name)
	}
}

func digestOf(orders []wire.Order) wire.Digest {
	if len(orders) == 0 {
		return ""
	}
	data, _ := json.Marshal(orders) // strings, bytes and times always encode
	return wire.DigestOf(data)
}

// DesiredWithGuests returns a site's desired state together with the apps of its guests and the releases that a recovery
// has restored, whose images it may read. Errors: sites.ErrNotFound.
func DesiredWithGuests(ctx context.Context, rows *sites.Store, name string) (*wire.Desired, error) {
	d, err := rows.Desired(ctx, name)
	row, known := rows.Remembered(name)
	if !known || row.Status.Recovery == nil || (err != nil && !errors.Is(err, sites.ErrNotFound)) {
		return d, err
	}
	if d == nil {
		d = &wire.Desired{Site: name}
	}
	for _, guest := range row.Status.Recovery.Guests {
		other, err := rows.Desired(ctx, guest)
		if err != nil && !errors.Is(err, sites.ErrNotFound) {
			return nil, err
		}
		if other != nil {
			d.Apps = slices.Concat(d.Apps, other.Apps)
		}
	}
	restored, err := restoredApps(ctx, rows, append([]string{name}, row.Status.Recovery.Guests...), name)
	d.Apps = slices.Concat(d.Apps, restored)
	return d, err
}

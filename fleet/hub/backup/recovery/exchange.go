package recovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
)

// ServeSite answers an authenticated site's requests below wire.PathRecovery.
func (s *Service) ServeSite(w http.ResponseWriter, r *http.Request, name string) {
	var envelope wire.Envelope
	var err error
	switch guest, isGuest := strings.CutPrefix(r.URL.Path, wire.PathGuest); {
	case isGuest && r.Method == http.MethodGet:
		envelope, err = s.guestDesired(r.Context(), name, guest)
	case r.URL.Path == wire.PathRecovery && r.Method == http.MethodPost:
		var report wire.RecoveryReport
		if err = wire.Decode(r.Body, wire.MaxRecovery, &report); err == nil {
			err = report.Check()
		}
		if err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("read the recovery report: %w", err))
			return
		}
		envelope, err = s.exchange(r.Context(), name, &report)
	default:
		http.NotFound(w, r)
		return
	}
	if err != nil {
		route.WriteError(w, s.conceal(err))
		return
	}
	httpjson.Write(w, http.StatusOK, envelope)
}

// exchange takes a site's ticket and progress, and returns its orders.
func (s *Service) exchange(ctx context.Context, name string, report *wire.RecoveryReport) (none wire.Envelope, err error) {
	key, err := s.key(ctx, name)
	if err == nil && len(report.Ticket) > 0 {
		err = s.store.addTicket(ctx, name, ticket{Sealed: report.Ticket, SiteKey: key, Since: time.Now().UTC()})
	}
	if err == nil && report.Blank {
		err = s.holdBlankSite(ctx, name, key)
	}
	if err == nil && report.Settings != nil { // after the hold, which keeps those of the old nodes
		err = s.rememberSettings(ctx, name, report.Settings)
	}
	if err != nil {
		return none, err
	}
	records, err := s.store.active(ctx)
	if err != nil {
		return none, err
	}
	for _, r := range records {
		if slices.Contains(r.sites(), name) {
			if err := s.takeProgress(ctx, r, name, report.Progress); err != nil {
				return none, err
			}
		}
	}
	// Before the orders: the status is what lets the site read the backup that they name.
	if err := s.writeStatus(ctx, records, name); err != nil {
		return none, err
	}
	orders := ordersOf(records, name, key)
	s.noteTold(name, orders)
	row, known := s.cfg.Sites.Remembered(name)
	missing := known && !report.Blank && !row.Status.Storage.MissingBackup().IsZero()
	return s.cfg.Gateway.SealOrders(&wire.Orders{Site: name, Nonce: report.Nonce, Orders: orders, BackUp: missing})
}

func (s *Service) takeProgress(ctx context.Context, r *record, name string, progress []wire.OrderProgress) error {
	i := slices.IndexFunc(progress, func(p wire.OrderProgress) bool { return p.ID == r.ID && p.Site == r.Site })
	if i < 0 {
		return nil
	}
	source, sourceErr := s.site(ctx, r.From)
	target, targetErr := s.site(ctx, r.To)
	if err := errors.Join(sourceErr, targetErr); err != nil {
		return err
	}
	before := r.Phase
	if err := s.store.update(ctx, r, func(r *record) { r.take(name, progress[i], source, target, s.cfg.Now()) }); err != nil {
		return err
	}
	if r.Phase != before {
		s.cfg.Audit("site."+string(r.Kind)+".progress", "system:site:"+name, "site", r.Site, "id", r.ID, "phase", r.Phase)
	}
	return nil
}

// holdBlankSite begins a restore for new nodes that have enrolled under the name of a site with backups, although nobody
// has asked for one. They would otherwise start the apps on empty volumes.
func (s *Service) holdBlankSite(ctx context.Context, name, key string) error {
	known, err := read[tickets](ctx, s.store, kindTickets, name)
	newest := known.at(time.Time{})
	if err != nil || newest.Sealed == nil || newest.SiteKey == key {
		return err
	}
	if last, err := read[record](ctx, s.store, kindEnded, name); err != nil || (last != nil && last.TargetKey == key) {
		return err
	}
	old, oldErr := s.site(ctx, name)
	rolledBack, err := s.rolledBack(ctx, name)
	if err = errors.Join(err, oldErr); err != nil {
		return err
	}
	return change(ctx, s.store, kindActive, name, func(active *record) (*record, error) {
		if active != nil && (active.To != name || !active.arrived() || active.TargetKey == key) {
			return nil, nil
		}
		r := newRecord(hubapi.Restore, name, "system:hub")
		r.Ticket, r.TargetKey, r.OldSettings, r.RolledBack = newest.Sealed, key, old.settings, rolledBack
		r.Encrypted = old.settings.Encrypts()
		return r, nil
	})
}

// guestDesired returns the apps that a host is to run for a guest.
func (s *Service) guestDesired(ctx context.Context, host, guest string) (none wire.Envelope, err error) {
	r, err := read[record](ctx, s.store, kindActive, guest)
	if err != nil {
		return none, err
	}
	if r != nil && r.Previous != nil && r.To != host {
		r = r.Previous
	}
	// Only the owner's key, or the owner's word that there is no backup, releases a site's secrets to another.
	if r == nil || r.To != host || host == guest || (r.Phase != hubapi.Restoring && !r.arrived()) {
		return none, route.Fail(http.StatusForbidden, errors.New("this site is not to run the apps of that site"))
	}
	d, err := s.cfg.Sites.Desired(ctx, guest)
	if err != nil {
		return none, err
	}
	d.Apps = slices.DeleteFunc(slices.Clone(d.Apps), func(a wire.App) bool { return slices.Contains(r.Skip, a.Name) })
	if d.Apps, err = s.permittedAt(ctx, host, guest, d.Apps); err != nil {
		return none, err
	}
	d.Schedule, d.Removals, d.Retries, d.Origins = nil, nil, nil, nil
	keys, err := s.cfg.Gateway.Enrolled(ctx, host)
	if err != nil {
		return none, err
	}
	return s.cfg.Gateway.SealGuest(d, keys.Seal)
}

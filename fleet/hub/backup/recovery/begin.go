package recovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/fleet/link/enrol"
)

// tokenLifetime covers ordering, delivering and installing new machines.
const tokenLifetime = 30 * 24 * time.Hour

func newID() string {
	return time.Now().UTC().Format("20060102") + "-" + strings.ToLower(rand.Text()[:6])
}

func newRecord(kind hubapi.RecoveryKind, name, by string) *record {
	return &record{Recovery: hubapi.Recovery{
		ID: newID(), Site: name, Kind: kind, From: name, To: name, Phase: hubapi.WaitingForKey, By: by,
		Started: time.Now().UTC().Truncate(time.Second),
	}}
}

// begin starts a recovery, or returns the one that the request repeats. A dry run of a new one has no ID.
func (s *Service) begin(ctx context.Context, name, by string, q hubapi.NewRecovery) (*record, error) {
	if _, err := s.cfg.Sites.Get(ctx, name); errors.Is(err, sites.ErrNotFound) {
		return nil, unknownSite(name)
	}
	s.cfg.Gateway.Probe(name)
	s.commands.Lock()
	defer s.commands.Unlock()
	if err := s.advanceAll(ctx); err != nil {
		return nil, err
	}
	last, err := s.store.newest(ctx, name)
	if err != nil {
		return nil, err
	}
	r, err := s.draft(ctx, name, by, last, q)
	if err == nil {
		err = s.checkRequire(ctx, r)
	}
	if err == nil {
		err = s.checkStored(ctx, r, q, r != last)
	}
	if err != nil || r == last {
		return r, err
	}
	source, err := s.site(ctx, r.From)
	if err == nil {
		err = r.checkClaims(q, source, last != nil && last.underWay())
	}
	if err != nil {
		return nil, err
	}
	if q.DryRun {
		r.ID = ""
		return r, nil
	}
	if id, _, _, err := enrol.ParseToken(q.Token); err == nil {
		r.Tokens = append(r.Tokens, id)
	}
	err = change(ctx, s.store, kindActive, name, func(*record) (*record, error) { return r, nil })
	if err == nil {
		s.cfg.Audit("site."+string(r.Kind), by, "site", name, "id", r.ID, "from", r.From, "to", r.To, "backup", len(r.Ticket) > 0,
			"emptyClaims", strings.Join(r.EmptyClaims, ","))
		err = s.advanceAll(ctx)
	}
	// The token comes last: blank nodes must find the status that makes them ask for orders.
	if err == nil && q.Token != "" && r.Phase == hubapi.WaitingForNodes {
		err = s.cfg.Gateway.CreateToken(ctx, enrol.TokenSpec{
			Site: name, Text: q.Token, Replaces: true, By: by, Note: string(r.Kind) + " " + r.ID, Expires: time.Now().Add(tokenLifetime).UTC(),
		})
	}
	if err != nil {
		return nil, err
	}
	return s.store.newest(ctx, name)
}

// draft returns the record that a request asks for, which is last itself if the request only repeats that.
func (s *Service) draft(ctx context.Context, name, by string, last *record, q hubapi.NewRecovery) (*record, error) {
	home, err := s.site(ctx, name)
	if err != nil {
		return nil, err
	}
	underWay := last != nil && last.underWay()
	same := last != nil && last.Kind == q.Kind && last.To == cmp.Or(q.To, name) && last.Phase != hubapi.Cancelled
	if underWay && same {
		q = withOptionsOf(last, q)
	}
	r := newRecord(q.Kind, name, by)
	r.Before, r.Skip, r.EmptyClaims = q.Before, q.Skip, q.EmptyClaims
	if q.Kind == hubapi.Failover {
		r.To, r.Hosts = q.To, map[string]string{"": guest.DefaultHost(name)}
		maps.Copy(r.Hosts, q.Hosts)
	}
	switch {
	case same && (underWay || r.Kind != hubapi.Restore || home.connected) && !changes(last, r, q):
		return last, nil
	case underWay && !same:
		return nil, refuse(fmt.Errorf("a %s of %s is under way", last.Kind, name),
			"let it finish, or cancel it: atoll fleet site %s %s --cancel", last.Kind, name)
	case underWay: // with other options
		r.Previous, r.Complete, r.Tokens = last.Previous, last.Complete, last.Tokens
		r.OldSettings, r.RolledBack = last.OldSettings, last.RolledBack // the status may be that of the blank nodes by now
	case last != nil && !last.ended() && last.To != name:
		r.Previous = last
	}
	if last != nil && last.Phase == hubapi.Starting { // the nodes that it brought have never traded
		r.OldSettings = last.OldSettings
	}
	if r.Previous != nil {
		r.From, r.FromHosts = r.Previous.To, r.Previous.Hosts
	}
	if !underWay && r.From == name {
		if r.RolledBack, err = s.rolledBack(ctx, name); err != nil {
			return nil, err
		}
	}
	source, err := s.site(ctx, r.From)
	if err != nil {
		return nil, err
	}
	switch newNodes := q.NewNodes || q.Kind == hubapi.Restore; {
	case underWay && last.Phase != hubapi.WaitingForNodes && home.connected: // the nodes are there already
	case newNodes && home.connected:
		return nil, refuse(fmt.Errorf("%s is connected, so it has no need of blank nodes", name),
			"switch off its old nodes first; to restore a single volume, run `atoll fleet site backups restore`")
	case newNodes:
		r.Phase, r.OldKey, r.OldSettings = hubapi.WaitingForNodes, home.key, cmp.Or(r.OldSettings, home.settings)
		r.OldCapability = home.capability
	}
	r.Encrypted = home.settings.Encrypts() || r.OldSettings.Encrypts() || (last != nil && !last.ended() && last.Encrypted)
	if r.Phase != hubapi.WaitingForNodes { // a dry run warns too
		target, err := s.site(ctx, r.To)
		if err != nil {
			return nil, err
		}
		r.warn(target, false)
	}
	known, err := read[tickets](ctx, s.store, kindTickets, r.From)
	if err != nil {
		return nil, err
	}
	r.Ticket = known.at(q.Before).Sealed
	r.Handover = r.From != r.To && source.connected && len(r.Ticket) > 0 && !q.LastBackup && q.Before.IsZero()
	r.Complete = r.Complete && q.Before.IsZero()
	return r, s.check(ctx, r, q, source)
}

// withOptionsOf fills in the options that a repeated request leaves out. Missing backups were accepted the first time.
func withOptionsOf(last *record, q hubapi.NewRecovery) hubapi.NewRecovery {
	if q.Before.IsZero() {
		q.Before = last.Before
	}
	if len(q.Hosts) == 0 {
		q.Hosts = last.Hosts
	}
	if len(q.Skip) == 0 {
		q.Skip = last.Skip
	}
	q.EmptyClaims = slices.Compact(slices.Sorted(slices.Values(slices.Concat(last.EmptyClaims, q.EmptyClaims))))
	q.Empty, q.NewNodes = true, q.NewNodes || last.OldKey != ""
	return q
}

// changes reports whether a repeated request asks for something else.
func changes(last, r *record, q hubapi.NewRecovery) bool {
	moreEmpty := slices.ContainsFunc(q.EmptyClaims, func(claim string) bool { return !slices.Contains(last.EmptyClaims, claim) })
	return ((q.Token != "" || moreEmpty) && !last.arrived()) || (q.LastBackup && last.Handover && !last.Complete && !last.arrived()) ||
		(!q.Before.IsZero() && !q.Before.Equal(last.Before)) ||
		(len(q.Hosts) > 0 && !maps.Equal(r.Hosts, last.Hosts)) || (len(q.Skip) > 0 && !slices.Equal(q.Skip, last.Skip))
}

// cancel ends a recovery, and puts the failover before it in force again.
func (r *record) cancel() {
	if r.Previous != nil {
		*r = *r.Previous
		return
	}
	r.Key = nil
	r.enter(hubapi.Cancelled)
}

func (s *Service) cancel(ctx context.Context, name, by string, kind hubapi.RecoveryKind) (*record, error) {
	s.commands.Lock()
	defer s.commands.Unlock()
	r, err := read[record](ctx, s.store, kindActive, name)
	if err != nil {
		return nil, err
	}
	if r == nil || r.Kind != kind || (r.arrived() && r.To == name && (r.Phase == hubapi.Done || r.Healthy.IsZero())) {
		return nil, refuse(fmt.Errorf("%s has no %s to cancel", name, kind), "see its state: atoll fleet site show %s", name)
	}
	if r.Phase == hubapi.WaitingForNodes { // such a token could put other nodes in the place of a site that works
		for _, id := range r.Tokens {
			if err := s.cfg.Gateway.DeleteToken(ctx, id); err != nil && !errors.Is(err, enrol.ErrNotFound) {
				return nil, err
			}
		}
	}
	cancelled := *r
	if err := s.store.update(ctx, r, (*record).cancel); err != nil {
		return nil, err
	}
	s.cfg.Audit("site."+string(kind)+".cancel", by, "site", name, "id", cancelled.ID)
	records, err := s.store.active(ctx)
	if err == nil {
		err = errors.Join(s.writeStatus(ctx, records, cancelled.To), s.advanceAll(ctx))
	}
	return r, err
}

func (s *Service) giveKey(ctx context.Context, name, by string, key hubapi.RecoveryKey) (*record, error) {
	s.commands.Lock()
	defer s.commands.Unlock()
	r, err := read[record](ctx, s.store, kindActive, name)
	if err != nil {
		return nil, err
	}
	if r == nil || r.ID != key.ID || r.Phase != hubapi.WaitingForKey || r.Recipient != key.Recipient || len(key.Ticket) == 0 || len(key.Ticket) > wire.MaxTicket {
		return nil, refuse(errors.New("the recovery does not wait for this key"), "run the command again")
	}
	if err := s.store.update(ctx, r, func(r *record) { r.Key = key.Ticket }); err != nil {
		return nil, err
	}
	s.cfg.Audit("site."+string(r.Kind)+".key", by, "site", name, "id", r.ID, "to", r.To)
	if err := s.advanceAll(ctx); err != nil {
		return nil, err
	}
	return s.store.newest(ctx, name)
}

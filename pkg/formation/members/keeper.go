package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
)

const (
	planEvery     = time.Second
	applicantFor  = 15 * time.Second // without asking again, a box has gone
	changeWithin  = 10 * time.Second
	listFresh     = 500 * time.Millisecond
	orphansEvery  = 30 * time.Second
	maxApplicants = 32
)

// Peer is what the leader of the datastore knows of another member.
type Peer struct {
	Heard  time.Duration // since its last message; negative: never
	Behind uint64        // entries of the log that it lacks
}

// View is a member's view of the datastore.
type View struct {
	Self, Leader uint64 // 0: none
	Peers        map[uint64]Peer
	Voters       int
	Committed    forming.Entry
}

// Nodes is what the site's API knows of the machines of members.
type Nodes interface {
	// Forget removes the node object and the password of a box that is gone.
	Forget(ctx context.Context, name, box string) error
	// Orphans forgets the nodes of servers that are no members any more.
	Orphans(ctx context.Context, members map[string]bool) error
}

// Config describes a keeper.
type Config struct {
	Name   string // of this server
	Socket string // of the datastore on it
	View   func() View
	Policy Policy
	Nodes  Nodes
	// InsteadOf has the promotion that is called with the context take the vote of another member in the same change.
	InsteadOf func(ctx context.Context, member uint64) context.Context
	// Confirm returns nil once this server's datastore has what a majority had when it was called.
	Confirm func(ctx context.Context) error
	// Lived is told that the datastore has a leader, until it returns nil.
	Lived func() error
}

// Keeper is the component that carries out plans while this server leads, and answers boxes that want a seat. It is a
// formation.SeatGiver.
type Keeper struct {
	cfg    Config
	log    *slog.Logger
	client *clientv3.Client
	wake   chan struct{}

	mu         sync.Mutex
	applicants map[string]applicant // by box
	waits      map[string]Wait
	leadsSince time.Time            // zero: does not lead
	knownSince map[uint64]time.Time // members, while this server leads
	seated     map[string]seated    // by box
	replaced   map[uint64]bool      // see Member.Replaced; while this server leads
	listed     []*etcdserverpb.Member
	listedAt   time.Time
	life       life
}

// wakesUp is how long a group must have had a leader before it counts as one that lives, and for how long it still does without one. Servers that were
// given up and are switched on again may elect a leader before they hear that the site went on without them.
const wakesUp = time.Minute

// life is what was seen of the group since this server started.
type life struct {
	since, last time.Time     // there was a leader, without a long break
	committed   forming.Entry // when it lived last
}

func (l *life) note(now time.Time, v View) {
	if v.Leader == 0 {
		return
	}
	if now.Sub(l.last) > wakesUp {
		l.since = now
	}
	if l.last = now; l.lives(now) {
		l.committed = v.Committed
	}
}

func (l *life) lives(now time.Time) bool {
	return l.last.Sub(l.since) >= wakesUp && now.Sub(l.last) <= wakesUp
}

type applicant struct {
	name  string
	spare bool
	first time.Time // that it asked
	asked time.Time // last
}

// seated is a box to which this server gave a seat.
type seated struct {
	name string
	at   time.Time
}

// NewKeeper prepares a keeper. It connects when it is used.
func NewKeeper(cfg Config, log *slog.Logger) (*Keeper, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"unix://" + cfg.Socket}, DialTimeout: 5 * time.Second, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
	})
	if err != nil {
		return nil, fmt.Errorf("make a client of the datastore: %w", err)
	}
	return &Keeper{cfg: cfg, log: log.With("component", "members"), client: client, wake: make(chan struct{}, 1),
		applicants: map[string]applicant{}, waits: map[string]Wait{}, knownSince: map[uint64]time.Time{},
		seated: map[string]seated{}, replaced: map[uint64]bool{}}, nil
}

// Name implements run.Component.
func (*Keeper) Name() string { return "members" }

// Run implements run.Component.
func (k *Keeper) Run(ctx context.Context, ready func()) error {
	defer k.client.Close()
	ready()
	tick := time.NewTicker(planEvery)
	defer tick.Stop()
	cleaned, lived := time.Now(), false
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-k.wake:
		}
		view := k.cfg.View()
		k.mu.Lock()
		k.life.note(time.Now(), view)
		k.mu.Unlock()
		if !lived && view.Leader != 0 {
			lived = k.cfg.Lived() == nil
		}
		if !k.leads() {
			continue
		}
		if err := k.keep(ctx); err != nil && ctx.Err() == nil {
			k.log.Warn("the members of the site were not changed, trying again", "err", err)
		}
		if time.Since(cleaned) > orphansEvery {
			cleaned = time.Now()
			if err := k.clean(ctx); err != nil && ctx.Err() == nil {
				k.log.Debug("nodes of former servers not looked at", "err", err)
			}
		}
	}
}

// leads keeps the time since when this server leads.
func (k *Keeper) leads() bool {
	view := k.cfg.View()
	k.mu.Lock()
	defer k.mu.Unlock()
	if view.Leader == 0 || view.Leader != view.Self {
		k.leadsSince = time.Time{}
		clear(k.knownSince)
		clear(k.replaced)
		clear(k.applicants)
		clear(k.waits)
		return false
	}
	if k.leadsSince.IsZero() {
		k.leadsSince = time.Now()
	}
	return true
}

// keep makes one plan and carries it out.
func (k *Keeper) keep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, changeWithin)
	defer cancel()
	list, err := k.client.MemberList(ctx)
	if err != nil {
		return fmt.Errorf("list members: %w", err)
	}
	members, applicants := k.look(list.Members, k.cfg.View())
	out := Plan(members, applicants, k.cfg.Policy)
	k.mu.Lock()
	k.waits = out.Waits
	k.mu.Unlock()
	if out.Action == nil {
		return nil
	}
	return k.act(ctx, *out.Action)
}

// look puts together what is known of the members.
func (k *Keeper) look(list []*etcdserverpb.Member, view View) (members []Member, applicants []Applicant) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	leads := now.Sub(k.leadsSince)
	for _, m := range list {
		if _, ok := k.knownSince[m.ID]; !ok {
			k.knownSince[m.ID] = now
		}
		member := Member{ID: m.ID, Box: formation.BoxOf(m.PeerURLs), Name: m.Name, Learner: m.IsLearner, Started: len(m.ClientURLs) > 0}
		if s, ok := k.seated[member.Box]; ok {
			member.Name, member.TakenIn = cmp.Or(member.Name, s.name), now.Sub(s.at)
		}
		peer, heard := view.Peers[m.ID]
		member.Behind = peer.Behind
		switch {
		case m.ID == view.Self:
			member.Behind = 0
		case heard && peer.Heard >= 0:
			member.Silent = min(leads, peer.Heard) // while this server followed, only the leader spoke to it
		default:
			member.Silent = min(leads, now.Sub(k.knownSince[m.ID]))
		}
		if member.alive() {
			delete(k.replaced, m.ID)
		}
		member.Replaced = k.replaced[m.ID]
		members = append(members, member)
	}
	for box, a := range k.applicants {
		if now.Sub(a.asked) > applicantFor {
			delete(k.applicants, box)
			continue
		}
		applicants = append(applicants, Applicant{Box: box, Name: a.name, Asking: now.Sub(a.first), Spare: a.spare})
	}
	return members, applicants
}

// act carries out one change. Each can be repeated: what was done already is found done.
func (k *Keeper) act(ctx context.Context, a Action) error {
	log := k.log.With("node", a.Name, "box", identity.Short(a.Box), "why", a.Why, "quorum", a.Quorum)
	switch a.Kind {
	case Add:
		if a.Replaces != nil { // its node object goes before the new kubelet takes the name
			if err := k.cfg.Nodes.Forget(ctx, a.Replaces.Name, a.Replaces.Box); err != nil {
				return fmt.Errorf("forget the node of the dead server %s: %w", a.Replaces.Name, err)
			}
		}
		if _, err := k.client.MemberAddAsLearner(ctx, []string{formation.PeerURL(a.Box)}); err != nil {
			return fmt.Errorf("take in %s: %w", a.Name, err)
		}
		k.mu.Lock()
		k.seated[a.Box] = seated{a.Name, time.Now()}
		k.listedAt = time.Time{}
		k.mu.Unlock()
		log.Info("a node was taken in as a server; it catches up before it may vote")
	case Promote:
		if a.Replaces != nil {
			ctx = k.cfg.InsteadOf(ctx, a.Replaces.ID)
		}
		if _, err := k.client.MemberPromote(ctx, a.ID); err != nil {
			return fmt.Errorf("promote %s: %w", a.Name, err)
		}
		log.Info("a server votes from now on")
		if a.Replaces != nil {
			k.mu.Lock()
			k.replaced[a.Replaces.ID] = a.Replaces.Replaced
			k.mu.Unlock()
			log.Warn("a server that is silent has no vote any more", "silent", a.Replaces.Name, "silentBox", identity.Short(a.Replaces.Box))
		}
	case Remove:
		left, err := k.client.MemberRemove(ctx, a.ID)
		if err != nil {
			return fmt.Errorf("remove %s: %w", a.Name, err)
		}
		if has(left.Members, a.Box) {
			log.Warn("a server was a member twice, and is one once now")
		} else {
			k.forget(ctx, log, a.Name, a.Box)
		}
	}
	k.poke()
	return nil
}

// forget removes the node of a server that is no member any more.
func (k *Keeper) forget(ctx context.Context, log *slog.Logger, name, box string) {
	log.Warn("a server was removed", "gone", name, "goneBox", identity.Short(box))
	if err := k.cfg.Nodes.Forget(ctx, name, box); err != nil {
		log.Warn("the Node object of a removed server still exists, trying again", "err", err) // clean does
	}
}

// clean forgets the nodes of those who are no members any more.
func (k *Keeper) clean(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, changeWithin)
	defer cancel()
	list, err := k.client.MemberList(ctx) // linearizable
	if err != nil {
		return err
	}
	boxes := map[string]bool{}
	for _, m := range list.Members {
		boxes[formation.BoxOf(m.PeerURLs)] = true
	}
	return k.cfg.Nodes.Orphans(ctx, boxes)
}

func (k *Keeper) poke() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Members lists the members as this server knows them, without asking others.
func (k *Keeper) Members(ctx context.Context) ([]*etcdserverpb.Member, error) {
	k.mu.Lock()
	if time.Since(k.listedAt) < listFresh {
		defer k.mu.Unlock()
		return k.listed, nil
	}
	k.mu.Unlock()
	list, err := k.client.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return nil, fmt.Errorf("list members: %w", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.listed, k.listedAt = list.Members, time.Now()
	return list.Members, nil
}

// Boxes returns the fingerprints of the members by id.
func (k *Keeper) Boxes(ctx context.Context) (map[uint64]string, error) {
	list, err := k.Members(ctx)
	if err != nil {
		return nil, err
	}
	boxes := map[uint64]string{}
	for _, m := range list {
		boxes[m.ID] = formation.BoxOf(m.PeerURLs)
	}
	return boxes, nil
}

// Has implements formation.SeatGiver.
func (k *Keeper) Has(ctx context.Context, box string) (bool, error) {
	list, err := k.Members(ctx)
	if err != nil {
		return false, err
	}
	return has(list, box), nil
}

func has(list []*etcdserverpb.Member, box string) bool {
	return slices.ContainsFunc(list, func(m *etcdserverpb.Member) bool { return formation.BoxOf(m.PeerURLs) == box })
}

// Removed implements formation.SeatGiver. The list of a moment ago may lack who was just given a seat, and that of a server without a majority anybody.
func (k *Keeper) Removed(ctx context.Context, box string) bool {
	if k.cfg.Confirm(ctx) != nil {
		return false
	}
	list, err := k.client.MemberList(ctx, clientv3.WithSerializable())
	return err == nil && !has(list.Members, box)
}

// Standing implements formation.SeatGiver.
func (k *Keeper) Standing() formation.Standing {
	view := k.cfg.View()
	k.mu.Lock()
	defer k.mu.Unlock()
	return formation.Standing{Leader: view.Leader != 0, Lives: k.life.lives(time.Now()), Voters: view.Voters, Committed: k.life.committed}
}

// Seat implements formation.SeatGiver.
func (k *Keeper) Seat(ctx context.Context, box, name string, spare bool) (formation.Seat, error) {
	view := k.cfg.View()
	if view.Leader == 0 {
		return formation.Seat{
			Wait: fmt.Sprintf("the site of %s has no quorum at the moment, and cannot add a server", k.cfg.Name),
			Try:  fmt.Sprintf("switch its other servers on; if they are lost for good, run `atoll member recover --last-survivor` on %s; if %[1]s is a used node from another shop, remove its data directory there", k.cfg.Name),
		}, nil
	}
	list, err := k.Members(ctx)
	if err != nil {
		return formation.Seat{}, err
	}
	if view.Leader != view.Self {
		for _, m := range list {
			if m.ID == view.Leader {
				return formation.Seat{Ask: formation.BoxOf(m.PeerURLs)}, nil
			}
		}
		return formation.Seat{}, errors.New("the leader is not among the members")
	}
	if has(list, box) {
		return formation.Seat{Granted: true, Members: others(list, box)}, nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.applicants) < maxApplicants || k.applicants[box].name != "" {
		now := time.Now()
		first := k.applicants[box].first
		if first.IsZero() {
			first = now
		}
		k.applicants[box] = applicant{name: name, spare: spare, first: first, asked: now}
	}
	k.poke()
	wait, ok := k.waits[box]
	if !ok {
		wait.Text = "the site is preparing to add this node as a server"
	}
	return formation.Seat{Wait: wait.Text, Try: wait.Try, Spare: wait.Spare}, nil
}

func others(list []*etcdserverpb.Member, but string) (members []forming.Member) {
	for _, m := range list {
		if box := formation.BoxOf(m.PeerURLs); box != but && box != "" {
			members = append(members, forming.Member{Box: box, Name: m.Name})
		}
	}
	return members
}

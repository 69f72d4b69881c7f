package formation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/formation/discovery"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// BoxConfig is what a server needs to form a site with others, or to join it.
type BoxConfig struct {
	DataDir   string
	Token     sitetoken.Token
	Alone     bool // form a group of one at once, which others may join later
	Name      string
	Port      uint16              // of the API
	Addresses func() []netip.Addr // of this machine; asked again, for they change
	Hints     []string            // HOST:PORT of boxes to ask where multicast is blocked
	Listener  net.Listener        // of Mux.Boxes; closed when the service stops
	Peers     net.Listener        // of Mux.Peers
	Clock     *pki.Clock
	// Alike are settings that all servers of a site must have alike, by name. A box that has another one than the site does not join it.
	Alike    map[string]string
	SkipLink func(name string) bool          // interfaces on which no boxes are
	Links    func() ([]net.Interface, error) // net.Interfaces when nil
	// Shared reads what all servers share, making it if need be; Install takes it over from another.
	Shared  func() (Shared, error)
	Install func(Shared) error
	// Wipe removes what belongs to a site, to begin again as a new box.
	Wipe func() error
	// Committed reads up to which entry this server has what its group may have committed, while its datastore does not run. With an error it returns what this
	// server has at least, by what it has applied.
	Committed func(ctx context.Context) (forming.Entry, error)
}

// Shared is what all servers of a site must have in common before the first of them starts its API.
type Shared struct {
	Roots pki.Roots `json:"roots"`
	// The secrets with which agents join; empty while the site has none.
	ServerToken string `json:"serverToken,omitempty"`
	AgentToken  string `json:"agentToken,omitempty"`
	// What pki.FormerTokens returns.
	FormerTokens []string `json:"formerTokens,omitempty"`
}

// Membership is the outcome of forming or joining.
type Membership struct {
	Group   uint64
	Self    forming.Member
	Joined  bool             // the group ran before; its members know this box as a learner
	Lived   bool             // the datastore has run with this box in it
	Members []forming.Member // the first members, or those to ask
}

// Box is this machine among those of its site.
type Box struct {
	BoxConfig
	log      *slog.Logger
	instance uint64
	dir      *directory
	poke     chan struct{} // announce now
	wake     chan struct{} // decide now
	clones   chan struct{} // ask the box that was heard with our key
	lan      *discovery.LAN
	http     *boxClient
	limiter  *limiter
	extras   []extra // see Handle
	// unreached is when a connection to another server failed last, in Unix nanoseconds.
	unreached atomic.Int64

	mu      sync.Mutex
	id      identity.Identity
	record  forming.Record
	views   map[string]seen
	status  waiting
	member  *Membership
	done    chan struct{}   // closed when member is set
	reset   chan struct{}   // closed when the group that was committed is dead
	odd     map[string]bool // boxes that say they belong to another group
	seats   SeatGiver
	reached forming.Entry // what Committed said before the datastore started
	applied forming.Entry // what it said with an error; told to others while reached is unread
	clone   cloned
	twin    twin
	foreign map[netip.Addr]time.Time

	led contact // with a leader; of searches alone
}

// seen is the view of another box with the time at which it was got, and from where.
type seen struct {
	boxView
	at    time.Time
	from  netip.Addr
	since time.Time // the box has been in the same group
}

type waiting struct{ text, try string }

// unread stands for what this server has until that was read: for its own decisions that may be more than anybody has. It is told to nobody.
var unread = forming.Entry{Term: math.MaxUint64}

// cloned is another machine with our key.
type cloned struct {
	from netip.AddrPort // where it was heard last; that may have been a record of this box, from before it was started again
	last time.Time
	said []netip.Addr // what it announced as its addresses
	// Where and when it showed that it has the key and is another one.
	at     netip.Addr
	proven time.Time
}

// known is the address by which people know the clone that answered at one: not a link-local one, over which it may have been heard.
func (c cloned) known(at netip.Addr) netip.Addr {
	if at.IsLinkLocalUnicast() && len(c.said) > 0 {
		return c.said[0]
	}
	return at
}

func boxDir(dataDir string) string { return filepath.Join(dataDir, "server", "box") }

// fencedFile marks a box whose group was superseded, until it is a new box.
func fencedFile(dataDir string) string { return filepath.Join(boxDir(dataDir), "fenced") }

// spareFile holds the name that this box had when it was told that another server has it.
func spareFile(dataDir string) string { return filepath.Join(boxDir(dataDir), "spare") }

func recordFile(dataDir string) string { return filepath.Join(boxDir(dataDir), "forming.json") }

// OpenBox loads who this box is, or makes it somebody. It starts nothing.
func OpenBox(c BoxConfig, log *slog.Logger) (*Box, error) {
	b := &Box{
		BoxConfig: c, log: log.With("component", "site"), instance: rand.Uint64(),
		poke: make(chan struct{}, 1), wake: make(chan struct{}, 1), clones: make(chan struct{}, 1), views: map[string]seen{}, limiter: newLimiter(),
		done: make(chan struct{}), reset: make(chan struct{}), foreign: map[netip.Addr]time.Time{}, odd: map[string]bool{},
		reached: unread,
	}
	if err := os.MkdirAll(boxDir(c.DataDir), 0o700); err != nil {
		return nil, remedy.Wrap(fmt.Errorf("make the directory of this node: %w", err), "check that the data directory is writable and the disk is not full")
	}
	if err := directoryFormat.CheckFile(directoryFile(c.DataDir)); err != nil {
		return nil, err
	}
	var err error
	if b.record, err = readRecord(recordFile(c.DataDir)); err != nil {
		return nil, err
	}
	b.id, err = identity.Load(boxDir(c.DataDir))
	switch {
	case b.record.Box == "" && (err == nil || errors.Is(err, fs.ErrNotExist)):
		// Without its record nobody knows what this key has promised: a new key has promised nothing.
		if err := b.renew(false); err != nil {
			return nil, err
		}
	case err != nil:
		return nil, err
	case b.record.Box != b.id.Fingerprint():
		return nil, remedy.Wrap(errors.New("the key of this node is not the one in its record"), "put back the directory %s whole, or rename the data directory to join as a new node; its local volumes stay in it", boxDir(c.DataDir))
	}
	if _, err := os.Stat(fencedFile(c.DataDir)); err == nil {
		if c.Wipe == nil {
			return nil, remedy.Wrap(errors.New("the site went on without this server"), "start it: it joins as a new node")
		}
		b.log.Warn("the site went on without this server; it joins as a new node")
		if err := b.startOver(); err != nil {
			return nil, err
		}
	}
	b.Alone = b.Alone && !b.record.Returns // even if it founded the site: the others have it now
	b.dir = openDirectory(directoryFile(c.DataDir))
	b.http = newBoxClient(b)
	sealer, err := discovery.NewSealer(c.Token.DiscoveryKey(), c.Token.ID())
	if err != nil {
		return nil, err
	}
	b.lan = discovery.NewLAN(discovery.Config{
		Sealer: sealer, Announce: b.announce, Every: b.announceEvery, Asking: b.looking, Heard: b.heard, Foreign: b.heardForeign,
		Skip: c.SkipLink, Links: c.Links, Poke: b.poke, Search: b.searches,
	}, log)
	if b.record.Vote == forming.Committed {
		b.settle(b.record)
	}
	return b, nil
}

func readRecord(file string) (forming.Record, error) {
	var r forming.Record
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err := recordFormat.Check(file, data); err != nil {
		return r, err
	}
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err == nil && (!identity.Valid(r.Box) || (r.Vote != forming.Blank && r.Proposal == nil)) {
		err = errors.New("it makes no sense")
	}
	if err != nil {
		return r, remedy.Wrap(fmt.Errorf("read this node's formation record in %s: %w", file, err),
			"if other servers of the site are healthy, rename the data directory of this node and start it again: it joins as a new node, and its local volumes stay in the old directory")
	}
	return r, nil
}

// ForgetIfBlank has a box that is bound to no site forget its key and the boxes that it has met, so that it can be opened with the token of another
// site. It returns false, and changes nothing, for one that has promised to form a site, is a server of one, or was.
func ForgetIfBlank(dataDir string) (bool, error) {
	r, err := readRecord(recordFile(dataDir))
	if err != nil || r.Vote != forming.Blank || r.Returns {
		return false, err
	}
	if err := directoryFormat.CheckFile(directoryFile(dataDir)); err != nil {
		return false, err
	}
	for _, file := range []string{directoryFile(dataDir), recordFile(dataDir)} { // without a record OpenBox makes a new key
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, fmt.Errorf("forget the site for which this node has waited: %w", err)
		}
	}
	return true, nil
}

// write makes a record durable. Nobody is shown it before.
func (b *Box) write(r forming.Record) error {
	data, err := recordFormat.MarshalIndent(r)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(recordFile(b.DataDir), append(data, '\n'), 0o600); err != nil {
		return fmt.Errorf("write this node's formation record: %w", err)
	}
	return nil
}

// renew makes this box a new one that has promised nothing. The record comes last: without it the key counts for nothing.
// returns is forming.Record.Returns.
func (b *Box) renew(returns bool) error {
	for _, file := range []string{recordFile(b.DataDir), spareFile(b.DataDir)} {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	id, err := identity.Make(boxDir(b.DataDir))
	if err != nil {
		return err
	}
	r := forming.Record{Box: id.Fingerprint(), Returns: returns}
	if err := b.write(r); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.id, b.record, b.clone = id, r, cloned{}
	return nil
}

// settle ends the forming: this box is a member.
func (b *Box) settle(r forming.Record) {
	m := &Membership{Group: r.Proposal.ID, Self: forming.Member{Box: r.Box, Name: b.Name}, Joined: r.Joined, Lived: r.Lived, Members: r.Proposal.Members}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.member == nil {
		b.member = m
		close(b.done)
	}
}

// Await returns when this box is a member of its site.
func (b *Box) Await(ctx context.Context) (Membership, error) {
	select {
	case <-b.done:
		b.mu.Lock()
		defer b.mu.Unlock()
		return *b.member, nil
	case <-ctx.Done():
		return Membership{}, ctx.Err()
	}
}

// Decided tells that nothing of other boxes is waited for: this one is a member, or begins alone.
func (b *Box) Decided() bool { return b.Alone || b.now().Vote == forming.Committed }

// Fingerprint says who this box is.
func (b *Box) Fingerprint() string { return b.identity().Fingerprint() }

// Group is the id of the group to which this box belongs, or 0.
func (b *Box) Group() uint64 { return b.now().Group() }

// MemberID is the id of this box in the datastore, if it takes part.
func (b *Box) MemberID() uint64 { return b.identity().MemberID() }

func (b *Box) identity() identity.Identity {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.id
}

func (b *Box) now() forming.Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.record
}

// Lived is told that the datastore has had a majority with this box in it. From then on the membership is never undone by itself.
func (b *Box) Lived() error {
	r := b.now()
	if r.Lived || r.Vote != forming.Committed {
		return nil
	}
	r.Lived = true
	if err := b.write(r); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.record = r
	return nil
}

// StartOver makes this box a blank one under a new key, after its group has removed it. The process has to start again, and does it then: now
// the datastore may be open, and pods are started.
func (b *Box) StartOver() error {
	if err := b.dir.save(); err != nil { // whom to ask, where multicast is blocked
		return err
	}
	return atomicfile.Write(fencedFile(b.DataDir), nil, 0o600)
}

// startOver can be repeated after a crash anywhere in it.
func (b *Box) startOver() error {
	if err := atomicfile.Write(fencedFile(b.DataDir), nil, 0o600); err != nil {
		return err
	}
	if err := b.keepPass(b.makePass()); err != nil { // while it has the site's keys
		return err
	}
	if err := b.Wipe(); err != nil {
		return err
	}
	if err := b.renew(true); err != nil {
		return err
	}
	return os.Remove(fencedFile(b.DataDir))
}

// Recovered is told that a person made a new group of what this server has, or of a snapshot. last is the
// last entry of the log of before with which it began; it is in the place of the group of this server, and of those named in also.
func (b *Box) Recovered(group uint64, last forming.Entry, also ...uint64) error {
	old := b.now()
	if old.Vote != forming.Committed {
		return errors.New("this server belongs to no group")
	}
	r := forming.Record{
		Box: old.Box, Round: old.Round, Vote: forming.Committed, Joined: true, Lived: true,
		Proposal:   &forming.Proposal{ID: group, Members: []forming.Member{{Box: old.Box, Name: b.Name}}},
		Supersedes: slices.Clone(old.Supersedes), Had: map[uint64]forming.Entry{},
	}
	maps.Copy(r.Had, old.Had)
	for _, id := range append(also, old.Group()) {
		r.Supersedes, r.Had[id] = append(r.Supersedes, id), last
	}
	if err := b.write(r); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.record = r
	return nil
}

// Fence is asked before this server starts its datastore. It waits while another machine runs with a copy of its disk, and asks the other boxes
// that are known whether the group of this server was given up. An error tells that it was (the process has to start again), or that ctx
// ended. Who does not answer soon is not waited for.
func (b *Box) Fence(ctx context.Context) error {
	if !b.now().Lived {
		return nil
	}
	if b.alone() {
		b.passTwin()
	} else {
		b.readCommitted(ctx)
		if err := b.awaitNoTwin(ctx); err != nil { // it has also asked the addresses that were given
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, fenceWithin)
	defer cancel()
	b.askEverybody(ctx)
	return b.decide(ctx, 0, true)
}

// askEverybody asks all boxes that were ever seen what they are.
func (b *Box) askEverybody(ctx context.Context) {
	known := b.dir.list()
	b.mu.Lock()
	for _, p := range known {
		b.odd[p.Box] = true
	}
	b.mu.Unlock()
	b.exchangeAll(ctx)
}

// readCommitted notes what this server has before its datastore starts.
func (b *Box) readCommitted(ctx context.Context) {
	if b.Committed == nil {
		return
	}
	has, err := b.Committed(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.log.Warn("nobody knows what this server has, so it gives way to no other group by itself", "err", err)
		b.applied = has
		return
	}
	b.reached = has
}

// alone tells whether this box has never seen another one of its site. Then there is no group whose votes a copy of its disk could spoil: each of the
// two would be a site of its own, and keeping both from starting would help no shop.
func (b *Box) alone() bool {
	return !slices.ContainsFunc(b.dir.list(), func(p Place) bool { return p.Box != b.Fingerprint() })
}

// Parts returns the components of this box, in start order.
func (b *Box) Parts() []run.Component {
	return []run.Component{
		run.Func("boxes", b.serve),
		b.lan,
		run.Func("site", b.form),
	}
}

// SetSeats says who gives seats to boxes that ask; nil for nobody.
func (b *Box) SetSeats(s SeatGiver) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.seats = s
}

// standing is how the group of this server does; nothing before its datastore starts.
func (b *Box) standing() Standing {
	b.mu.Lock()
	seats := b.seats
	b.mu.Unlock()
	if seats == nil {
		return Standing{}
	}
	return seats.Standing()
}

// Boxes lists the boxes of the site that were ever seen.
func (b *Box) Boxes() []Place { return b.dir.list() }

// Problem tells what this box waits for, or what is wrong with it.
func (b *Box) Problem() error {
	for _, problem := range []func() error{b.ownProblem, b.beside} {
		if err := problem(); err != nil {
			return err
		}
	}
	return b.unlike()
}

func (b *Box) ownProblem() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.twin.problem(); err != nil {
		return err
	}
	if time.Since(b.clone.proven) < time.Minute {
		return remedy.Wrap(fmt.Errorf("another machine, at %s, runs with a copy of this node's disk", b.clone.at),
			"switch one of the two off, remove its data directory, and start it again: it joins as a new node")
	}
	if b.status.text == "" {
		return nil
	}
	text, try := b.status.text, b.status.try
	if others := b.strangers(); b.member == nil && others != "" {
		text += "; nodes with another token are on this network: " + others
		if try == "" {
			try = "if they belong to this site, compare the tokens"
		} else {
			try += "; if those others belong to this site, compare the tokens"
		}
	}
	if try == "" {
		try = "wait: this resolves automatically"
	}
	return remedy.Wrap(errors.New(text), "%s", try)
}

// strangers names addresses of boxes of other sites that were heard lately. Callers hold mu.
func (b *Box) strangers() string {
	text := ""
	n := 0
	for from, at := range b.foreign {
		if time.Since(at) < time.Minute && n < 3 {
			if n++; text != "" {
				text += ", "
			}
			text += from.String()
		}
	}
	return text
}

package formation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/discovery"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
)

const (
	decideEvery  = 400 * time.Millisecond // while this box is no member
	watchEvery   = 5 * time.Second        // while it is one whose group has not had a majority
	liveFor      = 5 * time.Second        // an answer counts
	giveUpAfter  = 15 * time.Second       // a proposal of our own
	abandonAfter = 60 * time.Second       // of another
	listenFor    = 4 * time.Second        // for a group, before a site of one begins
	cloneEvery   = 2 * time.Second        // to ask a second box with our key
	hintEvery    = 2 * time.Second        // to ask addresses that were given
	fenceWithin  = 1500 * time.Millisecond
	askedFor     = 30 * time.Second // a box that is no member is asked, after it was seen
	maxKnown     = 16               // boxes that others are told about
	maxAlike     = 32               // settings that are compared
)

// form is the component that decides until this box is a member, and then watches that the group comes to life.
func (b *Box) form(ctx context.Context, ready func()) error {
	ready()
	began := time.Now()
	changed := began // of the record
	var wg sync.WaitGroup
	defer wg.Wait()
	hints, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { b.keepAskingHints(hints) })
	wg.Go(func() { b.keepAskingClones(hints) })
	wg.Go(func() { b.closeDoor(hints) })
	for {
		b.exchangeAll(ctx)
		before := b.now()
		err := b.decide(ctx, time.Since(changed), time.Since(began) > listenFor)
		if errors.Is(err, ErrFenced) {
			return err
		}
		if err != nil {
			b.wait(err.Error(), "")
			b.log.Warn("forming the site", "err", err)
		}
		after := b.now()
		if after.Vote != before.Vote || after.Round != before.Round {
			changed = time.Now()
			b.log.Info("forming the site", "vote", voteWord(after), "round", after.Round, "members", memberNames(after))
			poke(b.poke)
			continue // the others want to know, and so do we
		}
		select {
		case <-ctx.Done():
			return nil
		case <-b.reset:
			return fmt.Errorf("the datastore cluster that this node agreed to form never started: starting again as a blank node")
		case <-b.wake:
		case <-time.After(b.pace()):
		}
	}
}

func (b *Box) pace() time.Duration {
	r := b.now()
	switch {
	case r.Vote != forming.Committed:
		return decideEvery
	}
	return watchEvery
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func voteWord(r forming.Record) string {
	if r.Vote == forming.Blank {
		return "none"
	}
	return string(r.Vote)
}

func memberNames(r forming.Record) (names []string) {
	if r.Proposal != nil {
		for _, m := range r.Proposal.Members {
			names = append(names, m.Name)
		}
	}
	return names
}

func (b *Box) wait(text, try string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.status.text != text && text != "" {
		b.log.Info("waiting", "for", text)
	}
	b.status = waiting{text, try}
}

// ErrFenced tells that the site goes on without this server. The process has to start again, as a new box.
var ErrFenced = errors.New("the site goes on without this server, which starts again as a new node")

// decide takes one decision and carries it out.
func (b *Box) decide(ctx context.Context, unchanged time.Duration, listened bool) error {
	self := b.now()
	if self.Vote == forming.Blank && b.isClone() {
		b.log.Warn("another machine has the key of this node, as a copy of its disk: making a new key")
		return b.renew(self.Returns)
	}
	if self.Vote != forming.Committed {
		if err := b.unlike(); err != nil {
			b.wait(err.Error(), remedy.Of(err))
			return nil
		}
	}
	in := forming.Input{Self: self, Name: b.Name, Servers: b.Token.Servers(), Views: b.others(), Listened: listened, NewID: max(1, rand.Uint64())}
	in.Lives, in.Committed = b.progress(self)
	if b.Alone {
		in.Servers, in.Listened = 1, true // nobody else has the token yet
	}
	in.Stalled = unchanged > abandonAfter || self.Proposal != nil && self.Proposal.Proposer == self.Box && unchanged > giveUpAfter
	d := forming.Decide(in)
	if self.Vote == forming.Blank && d.Join == 0 && !b.Alone { // a site that runs decides for itself, or it could never be repaired
		if err := b.Token.CheckTime(b.Clock.Read().Now); err != nil {
			b.wait("no site that runs is heard, and no new one is formed: "+err.Error(), remedy.Of(err))
			return nil
		}
	}
	if d.Join == 0 { // join knows better
		b.wait(d.Wait, d.Try)
	}
	switch {
	case d.Fenced: // the datastore may be open: what it has goes at the next start
		if err := b.StartOver(); err != nil {
			return err
		}
		return ErrFenced
	case d.Reset:
		if err := b.Wipe(); err != nil {
			return err
		}
		return b.become(d.Next)
	case d.Join != 0:
		return b.join(ctx, d)
	case d.Next.Vote == forming.Committed && self.Vote != forming.Committed:
		return b.commit(ctx, d)
	case d.Next.Vote != self.Vote || d.Next.Round != self.Round:
		return b.become(d.Next)
	}
	return nil
}

// progress tells whether the group of this box lives, and what it has committed.
func (b *Box) progress(self forming.Record) (lives bool, committed forming.Entry) {
	standing := b.standing()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !self.Lived { // the datastore has not run with this box in it
		return standing.Lives, forming.Entry{}
	}
	if standing.Committed != (forming.Entry{}) { // it includes what this server had when it was started, also where nobody has read that
		return standing.Lives, standing.Committed
	}
	return standing.Lives, b.reached
}

// become makes a record durable, and then ours.
func (b *Box) become(r forming.Record) error {
	if err := b.write(r); err != nil {
		return err
	}
	b.mu.Lock()
	wasMember := b.record.Vote == forming.Committed
	b.record = r
	b.mu.Unlock()
	if r.Vote == forming.Committed {
		b.settle(r)
	} else if wasMember {
		close(b.reset)
	}
	return nil
}

// commit makes this box a member. What servers share is on its disk before.
func (b *Box) commit(ctx context.Context, d forming.Decision) error {
	if err := b.setDoor(openFor); err != nil {
		return err
	}
	if len(d.CopyFrom) == 0 { // we proposed
		if _, err := b.Shared(); err != nil {
			return fmt.Errorf("make what servers share: %w", err)
		}
		return b.become(d.Next)
	}
	if err := b.copyShared(ctx, d.CopyFrom); err != nil {
		return err
	}
	return b.become(d.Next)
}

func (b *Box) copyShared(ctx context.Context, from []string) (err error) {
	for _, box := range from {
		var shared Shared
		if err = b.http.call(ctx, box, "GET", "/v1/shared", nil, &shared); err != nil {
			continue
		}
		return b.Install(shared)
	}
	return fmt.Errorf("fetch what servers share: %w", err)
}

// join asks a running group for a seat.
func (b *Box) join(ctx context.Context, d forming.Decision) error {
	asked := slices.Clone(d.Via)
	var answer seatAnswer
	var err error
	for hops := 0; hops < 4 && len(asked) > 0; hops++ {
		box := asked[0]
		asked = asked[1:]
		answer = seatAnswer{}
		if err = b.http.call(ctx, box, "POST", "/v1/seat", seatRequest{Name: b.Name, Spare: b.isSpare()}, &answer); err != nil {
			continue
		}
		b.hear(answer.Known)
		if answer.Ask != "" && answer.Ask != box { // the one that decides
			asked = slices.Insert(asked, 0, answer.Ask)
			continue
		}
		break
	}
	switch {
	case err != nil:
		b.wait("the site does not answer: "+err.Error(), "check that its servers run: `atoll status` there")
		return nil
	case !answer.Granted:
		if answer.Wait == "" {
			answer.Wait = "the site has no leader at the moment"
		}
		b.wait(answer.Wait, answer.Try)
		if err := b.keepPass(answer.Pass); err != nil {
			return err
		}
		if answer.Spare && !b.isSpare() {
			return atomicfile.Write(spareFile(b.DataDir), []byte(b.Name+"\n"), 0o600)
		}
		return nil
	}
	if err := b.copyShared(ctx, d.Via); err != nil {
		return err
	}
	var left time.Duration
	if answer.Open {
		left = openFor
	}
	if err := b.setDoor(left); err != nil {
		return err
	}
	self := b.now()
	return b.become(forming.Record{
		Box: self.Box, Round: self.Round, Vote: forming.Committed, Joined: true, Proposal: &forming.Proposal{ID: answer.Group, Members: answer.Members},
		Supersedes: answer.Supersedes, Had: answer.Had,
	})
}

// isSpare tells that this box asked for a seat while another server had its name. The site does not remember it: the one that knew may be the
// server that starts again, or all may after a power cut.
func (b *Box) isSpare() bool {
	name, err := os.ReadFile(spareFile(b.DataDir))
	return err == nil && strings.TrimSpace(string(name)) == b.Name
}

// others are the views of other boxes, for a decision.
func (b *Box) others() []forming.View {
	b.mu.Lock()
	defer b.mu.Unlock()
	var views []forming.View
	for box, v := range b.views {
		if box != b.record.Box {
			views = append(views, forming.View{
				Record: v.Record, Name: v.Name, Live: time.Since(v.at) < liveFor, Lives: v.Lives, Proven: v.proven, Removed: v.Removed,
			})
		}
	}
	return views
}

// took takes in what another box said about itself over a proven connection.
func (b *Box) took(v boxView, from netip.Addr) {
	if v.Box == b.now().Box {
		return
	}
	places := []netip.AddrPort{netip.AddrPortFrom(from, v.Port)}
	for _, a := range v.Addresses {
		places = append(places, netip.AddrPortFrom(a, v.Port))
	}
	news := b.dir.see(v.Box, v.Name, true, places...)
	b.hear(v.Known)
	b.mu.Lock()
	before, known := b.views[v.Box]
	now := seen{boxView: v, at: time.Now(), from: from, since: time.Now()}
	now.proven = v.proven || before.proven
	if known && before.Group() == v.Group() {
		now.since, now.Removed = before.since, v.Removed || before.Removed // which is said in answers only
		// A box that was started again says nothing of this until it has read its log.
		if v.Has == (forming.Entry{}) {
			now.Has = before.Has
		}
	}
	if known || len(b.views) < maxBoxes {
		b.views[v.Box] = now
	}
	b.mu.Unlock()
	if news {
		if err := b.dir.save(); err != nil {
			b.log.Warn("addresses not remembered", "err", err)
		}
	}
	if !known || before.Vote != v.Vote || before.Round != v.Round {
		poke(b.wake)
	}
}

// hear takes in where others are, from somebody who has the token. It is a hint, as all addresses are. Where multicast is blocked nothing else tells a
// box that looks for others that one is there again.
func (b *Box) hear(known []Place) {
	self := b.now()
	for _, p := range known[:min(len(known), maxKnown)] {
		back := self.Vote != forming.Committed && b.dir.unseen(p.Box) > askedFor
		if identity.Valid(p.Box) && p.Box != self.Box && (back || len(b.dir.places(p.Box)) == 0) {
			b.dir.see(p.Box, p.Name, true, p.Places[:min(len(p.Places), maxPlaces)]...)
			poke(b.wake)
		}
	}
}

// known lists where the given boxes are.
func (b *Box) known(boxes ...string) (known []Place) {
	for _, p := range b.dir.list() {
		if slices.Contains(boxes, p.Box) && len(known) < maxKnown {
			known = append(known, p)
		}
	}
	return known
}

// met lists the boxes that were talked to lately.
func (b *Box) met() (boxes []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for box, v := range b.views {
		if time.Since(v.at) < liveFor {
			boxes = append(boxes, box)
		}
	}
	return boxes
}

// exchangeAll asks every box that was seen lately, while there is something to decide: also while a member sees no leader, for the site may have gone
// on without it, and while it does not reach another one, for they may know where that is.
func (b *Box) exchangeAll(ctx context.Context) {
	r := b.now()
	odd := b.oddOnes()
	led := b.standing().Leader
	settled := r.Vote == forming.Committed && (r.Lived || r.Joined) && led && !b.misses()
	if settled && len(odd) == 0 {
		return
	}
	var wg sync.WaitGroup
	for _, p := range b.dir.list() {
		if settled && !odd[p.Box] {
			continue
		}
		member := r.Proposal != nil && slices.ContainsFunc(r.Proposal.Members, func(m forming.Member) bool { return m.Box == p.Box })
		if p.Box == r.Box || (time.Since(p.Seen) > askedFor && !member && !odd[p.Box]) {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			var v boxView
			if err := b.http.call(ctx, p.Box, "POST", "/v1/box", b.view(), &v); err != nil {
				b.log.Debug("node not reached", "peer", p.Name, "err", err)
				return
			}
			if err := v.check(p.Box); err != nil {
				b.log.Debug("answer of a node not taken", "peer", p.Name, "err", err)
				return
			}
			v.Removed = v.Removed && !led // who has a leader learns it from the log
			v.proven = b.isSiteProof(v.Proof, r.Box, p.Box)
			b.took(v, b.http.last(p.Box))
		})
	}
	wg.Wait()
}

// keepAskingHints asks while this box looks for others.
func (b *Box) keepAskingHints(ctx context.Context) {
	for ctx.Err() == nil {
		if b.looking() {
			b.askHints(ctx)
		}
		select {
		case <-time.After(hintEvery):
		case <-ctx.Done():
		}
	}
}

// oddOnes returns the boxes that should be asked why they belong to another group: once, and again and again those that do.
func (b *Box) oddOnes() map[string]bool {
	odd := map[string]bool{}
	for _, v := range b.otherGroups() {
		odd[v.Box] = true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for box := range b.odd {
		odd[box] = true
	}
	clear(b.odd)
	return odd
}

// askHints finds out who is at the addresses that were given. A blank box asks also where servers were that it knew before it was put out: it may be the
// only one that knows an address.
func (b *Box) askHints(ctx context.Context) {
	hints := slices.Clone(b.Hints)
	if b.now().Vote == forming.Blank {
		for _, p := range b.dir.list() {
			if !p.Seen.IsZero() {
				continue
			}
			for _, at := range p.Places {
				hints = append(hints, at.String())
			}
		}
	}
	var wg sync.WaitGroup
	for _, hint := range hints {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			if err := b.http.meet(ctx, hint); err != nil {
				b.log.Debug("address that was given", "address", hint, "err", err)
			}
		})
	}
	wg.Wait()
}

// announce is what is shouted on the LAN.
func (b *Box) announce() discovery.Announcement {
	b.mu.Lock()
	defer b.mu.Unlock()
	return discovery.Announcement{
		Box: b.record.Box, Instance: b.instance, Name: b.Name, Port: b.Port, Addresses: b.Addresses(), Group: b.record.Group(), State: string(b.record.Vote),
	}
}

func (b *Box) announceEvery() time.Duration {
	if b.looking() {
		return time.Second + rand.N(200*time.Millisecond)
	}
	return 20*time.Second + rand.N(5*time.Second)
}

// misses tells that this member does not reach another one.
func (b *Box) misses() bool { return time.Since(time.Unix(0, b.unreached.Load())) < liveFor }

// looking tells whether this box needs others to speak up: also when a member sees no leader, or did not reach another server where it was.
func (b *Box) looking() bool {
	if !b.standing().Leader || b.misses() {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.record.Vote != forming.Committed || !b.record.Lived || b.twin.looking
}

// heard takes in an announcement: a hint where to ask.
func (b *Box) heard(a discovery.Announcement, from netip.Addr) {
	self := b.now()
	if a.Box == self.Box {
		if a.Instance != b.instance {
			b.heardClone(netip.AddrPortFrom(from, a.Port), a.Addresses...)
			poke(b.clones)
		}
		return
	}
	if !identity.Valid(a.Box) || a.State == agentState {
		return
	}
	places := []netip.AddrPort{netip.AddrPortFrom(from, a.Port)}
	for _, addr := range a.Addresses {
		places = append(places, netip.AddrPortFrom(addr, a.Port))
	}
	b.mu.Lock()
	v, known := b.views[a.Box]
	if odd := a.Group != 0 && self.Group() != 0 && a.Group != self.Group() && time.Since(v.at) > liveFor; odd && len(b.odd) < maxBoxes {
		b.odd[a.Box] = true
		known = false
	}
	b.mu.Unlock()
	if b.dir.see(a.Box, a.Name, true, places...) {
		if err := b.dir.save(); err != nil {
			b.log.Warn("addresses not remembered", "err", err)
		}
	}
	if !known {
		poke(b.wake)
	}
}

func (b *Box) heardClone(from netip.AddrPort, said ...netip.Addr) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clone.last, b.clone.from, b.clone.said = time.Now(), from, said
}

// keepAskingClones asks those who are heard under the key of this box. Without proof anybody on the LAN could repeat what this box said before it was
// started again, and have it throw its key away.
func (b *Box) keepAskingClones(ctx context.Context) {
	for {
		select {
		case <-b.clones:
		case <-ctx.Done():
			return
		}
		b.mu.Lock()
		at := b.clone.from
		b.mu.Unlock()
		b.proveClone(ctx, at)
		select {
		case <-time.After(cloneEvery):
		case <-ctx.Done():
		}
	}
}

// proveClone finds out whether another machine with the key of this box is at an address. It may be this one.
func (b *Box) proveClone(ctx context.Context, at netip.AddrPort) {
	ctx, cancel := context.WithTimeout(ctx, fenceWithin)
	defer cancel()
	v, err := b.http.viewAt(ctx, at)
	if err != nil || v.Instance == b.instance {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := time.Now(); v.Box == b.record.Box { // else there is a new key since
		b.clone = cloned{from: at, last: now, said: b.clone.said, at: b.clone.known(at.Addr()), proven: now}
		poke(b.wake)
	}
}

func (b *Box) isClone() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.clone.proven.IsZero()
}

func (b *Box) heardForeign(from netip.Addr) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.foreign) >= maxBoxes {
		clear(b.foreign)
	}
	b.foreign[from] = time.Now()
}

// agentState is what agents announce as their state: they look for servers and are none.
const agentState = "agent"

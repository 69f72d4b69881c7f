package formation

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

// A disk that is copied makes a twin: a second box with the same key. Two members of the datastore with one id would both vote and
// acknowledge, and what was acknowledged could be lost. So a server looks for its twin before it starts its datastore. Who finds the other
// one running gives way, for as long as the process runs; the other one knows that and may start again. When both are starting nobody knows
// which is the copy, and both wait for a person.

const (
	twinShouts = 2
	twinWithin = 350 * time.Millisecond // for an answer to a shout: boxes answer three times a second
	twinAgain  = 2 * time.Second        // between looks, while there is one
)

// twin is what a box knows of itself and its twin.
type twin struct {
	at      netip.Addr // where it was met before the datastore started; invalid: nowhere
	runs    bool       // this box was let through
	yields  bool       // the other one runs
	looking bool       // others shall answer at once
}

// awaitNoTwin returns when no other machine runs under the key of this box, or with the error of ctx.
func (b *Box) awaitNoTwin(ctx context.Context) error {
	for {
		other, at, found := b.findTwin(ctx)
		if err := ctx.Err(); err != nil {
			return err
		}
		if !found || other.Yields {
			b.passTwin()
			return nil
		}
		b.mu.Lock()
		news := b.twin.at != at
		b.twin.at, b.twin.yields = at, other.Runs
		b.mu.Unlock()
		if news {
			b.log.Error("another machine runs with a copy of this node's disk; the datastore is not started", "at", at)
		}
		var again <-chan time.Time // never, once the other one runs: it may only be starting again when it is not found
		if !other.Runs {
			again = time.After(twinAgain)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-again:
		}
	}
}

// passTwin notes that this box may start its datastore: a twin that comes later has to give way.
func (b *Box) passTwin() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.twin = twin{runs: true}
}

// findTwin shouts, and asks whoever answers under the key of this box to prove that it has it: what is heard may be old, or repeated.
func (b *Box) findTwin(ctx context.Context) (other boxView, at netip.Addr, found bool) {
	began := time.Now()
	b.lookForTwin(true)
	defer b.lookForTwin(false)
	var wg sync.WaitGroup
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, fenceWithin)
		defer cancel()
		b.askHints(ctx)
	})
	for range twinShouts {
		poke(b.poke)
		select {
		case <-ctx.Done():
		case <-time.After(twinWithin):
		}
	}
	wg.Wait()
	b.mu.Lock()
	heard := b.clone
	b.mu.Unlock()
	if heard.last.Before(began) {
		return boxView{}, netip.Addr{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, fenceWithin)
	defer cancel()
	other, err := b.http.viewAt(ctx, heard.from)
	return other, heard.known(heard.from.Addr()), err == nil && other.Instance != b.instance
}

func (b *Box) lookForTwin(yes bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.twin.looking = yes
}

// problem tells a person about the twin.
func (t twin) problem() error {
	if !t.at.IsValid() {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("another machine, at %s, runs with a copy of this node's disk; the datastore of this one is not started", t.at),
		"switch one of the two off, remove its data directory, and start it again: it joins as a new node. To go on with this one, switch the other off and restart atoll here")
}

// viewAt asks the box at an address what it is, which has to have the key of this one.
func (c *boxClient) viewAt(ctx context.Context, at netip.AddrPort) (v boxView, err error) {
	self := c.box.Fingerprint()
	transport := &http.Transport{DisableKeepAlives: true, DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, _, err := dialBox(ctx, c.box.identity(), c.box.Token.FormingKey(), at, self)
		return conn, err
	}}
	if err := (&boxClient{box: c.box, http: &http.Client{Transport: transport}}).call(ctx, self, "POST", "/v1/box", c.box.view(), &v); err != nil {
		return v, err
	}
	if v.Box != self {
		return v, errors.New("the node says that it is another one")
	}
	return v, nil
}

package unlock

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"time"

	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	routeEvery = 30 * time.Second
	// peersFirst keeps the nodes that wait for their peers after a power cut from petitioning.
	peersFirst = time.Minute
	// outcomeTimeout is how long the start of an unlocked node waits for the hub.
	outcomeTimeout = 5 * time.Second
)

// PleaClient posts a plea, and returns the grant if there is one.
type PleaClient func(ctx context.Context, route HubRoute, plea diskkey.Plea) ([]byte, error)

// plainRoute returns the value for record.Route, which is not encrypted and so gets no password.
func (d *Disk) plainRoute() *HubRoute {
	var current func() (HubRoute, bool)
	d.set(func() { current = d.hub.route })
	if current == nil {
		return nil
	} else if d.record.Route != nil && time.Since(d.hub.routeRead) < routeEvery {
		return d.record.Route
	}
	route, ok := current()
	if d.hub.routeRead = time.Now(); !ok {
		return d.record.Route
	}
	proxy, err := url.Parse(route.Proxy)
	if route.Proxy = ""; err == nil {
		proxy.User = nil
		route.Proxy = proxy.String()
	}
	return &route
}

// petitionState is what a locked node shows of its petition.
type petitionState struct {
	site, node, code string
	refusal          error // of the last plea
}

// UnlockCode returns the code of the node's petition, or "".
func (d *Disk) UnlockCode() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.petition.code
}

// WithPetition adds to the cause of a lock how the owner can end it through the hub.
func (d *Disk) WithPetition(cause error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.petition
	if p.code == "" {
		return cause
	} else if p.refusal != nil {
		cause = fmt.Errorf("%w; the hub does not list this node for the owner (%s)", cause, p.refusal.Error())
	}
	return remedy.Instead(cause, "%s; or from anywhere: `atoll fleet site unlock %s/%s --code %s --key FILE`", remedy.Of(cause), p.site, p.node, p.code)
}

// Petition asks the owner, through the hub, for the key until ctx ends or the key has come. Unlock then succeeds. A node
// that knows no hub returns at once. Petition may run beside Unlock.
func (d *Disk) Petition(ctx context.Context, post PleaClient, cause func() string) error {
	r, err := d.read()
	if err != nil || r.Route == nil {
		return nil // Unlock reports the error
	}
	var tpmWorks bool
	d.set(func() { tpmWorks = d.seed != nil })
	if tpmWorks && len(r.Peers) > 0 && !retry.Sleep(ctx, peersFirst) {
		return nil
	}
	ownerFile, err := os.ReadFile(d.ownerFile())
	if err != nil {
		return err
	}
	petition, open, err := diskkey.NewPetition(r.Node, ownerFile)
	if err != nil {
		return err
	}
	code := petition.Code(r.Route.Site)
	d.set(func() { d.petition = petitionState{site: r.Route.Site, node: r.Node, code: code} })
	d.Log.Info("the owner can unlock this disk through the hub", "site", r.Route.Site, "node", r.Node, "code", code)
	for backoff := (retry.Backoff{First: time.Second, Max: 15 * time.Second}); ; {
		plea := diskkey.Plea{Petition: petition, Cause: cause()}
		within, cancel := context.WithTimeout(ctx, hubTimeout)
		grant, err := post(within, *r.Route, plea)
		cancel()
		d.set(func() { d.petition.refusal = err })
		if err == nil && len(grant) > 0 {
			plea.Outcome = d.useGrant(open, grant)
			// The key ends ctx, and the owner still waits for the outcome.
			within, cancel := context.WithTimeout(context.WithoutCancel(ctx), outcomeTimeout)
			_, err := post(within, *r.Route, plea)
			if cancel(); plea.Unlocked {
				return err
			}
		}
		if !retry.Sleep(ctx, backoff.Next()) {
			return nil
		}
	}
}

func (d *Disk) useGrant(open func([]byte) ([]byte, error), grant []byte) diskkey.Outcome {
	text, err := open(grant)
	if _, ok := parseKey(text); err != nil || !ok {
		err = errors.New("the answer holds no key for this machine")
	} else {
		err = d.UnlockAsOwner(bytes.NewReader(text))
	}
	if err != nil {
		d.Log.Warn("the owner's answer does not unlock the disk", "err", err)
		return diskkey.Outcome{Failure: err.Error()}
	}
	d.Log.Info("the owner has sent the disk's key through the hub")
	return diskkey.Outcome{Unlocked: true}
}

package enrol

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// belongsTo reports whether a server that is configured with a hub's URL may use this identity.
func (i Identity) belongsTo(hub string) bool {
	return i.Hub == hub || slices.Contains(i.FormerHubs, hub)
}

// movedBeyond reports whether the site has moved since other was its identity, as when other comes from a snapshot.
func (i Identity) movedBeyond(other Identity) bool {
	return i.Epoch > other.Epoch && i.belongsTo(other.Hub)
}

// format is 2 only after a move. An older binary would take such an identity for another hub's, and replace the keys.
func (i Identity) format() versioned.Format {
	if i.Epoch > 0 {
		return identityFormat
	}
	return 1
}

// For returns the client for the hub that an identity belongs to. After a move that is not the configured hub, whose CA
// file then no longer counts. A server without such a file goes on trusting the system's CAs too.
func (c Client) For(id Identity) Client {
	if id.Epoch > 0 && id.Hub != c.URL {
		if c.URL = id.Hub; len(c.Roots) > 0 {
			c.Roots = id.Roots
		}
	}
	c.Own, c.Roots = id.Roots, withoutRetired(c.Roots, id.Roots)
	return c
}

// Move asks the hub whether the site is to move, and moves it if so. The site's keys stay. Only the leader may call it.
func (k *Keeper) Move(ctx context.Context, freeze sitemove.Freeze) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	id, revision, err := k.shared(ctx)
	if err != nil || !id.Enrolled() {
		return err
	}
	answer, err := k.askOldHub(ctx, id, sitemove.Request{Step: sitemove.Ask})
	if err != nil || answer.Order == nil || answer.Wait != "" {
		return err
	}
	if err = k.follow(ctx, id, revision, answer, freeze); err == nil {
		return nil
	}
	problem := wire.OneLine(strings.TrimSuffix(err.Error()+"; "+remedy.Of(err), "; "))
	_, unreported := k.askOldHub(ctx, id, sitemove.Request{Step: sitemove.Ask, Epoch: answer.Order.Epoch, Problem: problem})
	return fmt.Errorf("move to %s: %w", answer.Order.Hub, errors.Join(err, unreported))
}

func (k *Keeper) follow(ctx context.Context, id Identity, revision int64, asked sitemove.Answer, freeze sitemove.Freeze) error {
	order := *asked.Order
	switch status, err := k.rekeyStatus(ctx); {
	case err != nil:
		return err
	case order.Epoch <= id.Epoch:
		return remedy.Wrap(errors.New("the order is older than the site's last move"), "cancel the move, and order it again")
	case !asked.Taken && (status.Active() || id.predates(status)):
		return remedy.Wrap(errors.New("the site is replacing its keys"), "finish the rekey first")
	}
	assigned, thaw, err := freeze()
	if err != nil {
		return err
	}
	mayHaveLeft := false
	defer func() { thaw(mayHaveLeft) }()
	next := id
	next.Hub, next.Roots, next.Epoch, next.Next = order.Hub, order.Roots, order.Epoch, nil
	next.FormerHubs = slices.Compact(slices.Sorted(slices.Values(slices.Concat(id.FormerHubs, []string{id.Hub}))))
	var accepted wire.Enrolled
	arrive := sitemove.Request{Step: sitemove.Arrive, Epoch: order.Epoch, Taken: asked.Taken, Assigned: assigned}
	if _, err = k.sendMove(ctx, next, arrive, &accepted); err == nil {
		accepted.Site, accepted.Waiting = id.Site, false
		err = k.cfg.Client.check(next, accepted)
	}
	if err != nil {
		return fmt.Errorf("the new hub has not accepted the site: %w", err)
	}
	answer, err := k.askOldHub(ctx, id, sitemove.Request{Step: sitemove.Take, Epoch: order.Epoch})
	if mayHaveLeft = err != nil || answer.Taken; err != nil || !answer.Taken { // cancelled meanwhile, or the old hub says why it waits
		return err
	}
	next.Certificate, next.Keys = accepted.Certificate, accepted.Keys
	if _, err := k.share(ctx, next, revision); err != nil {
		return err
	}
	k.mu.Lock()
	k.problem = nil // of the old hub
	k.mu.Unlock()
	k.cfg.Log.Info("the site has moved to another hub", "site", id.Site, "from", id.Hub, "hub", next.Hub, "epoch", next.Epoch)
	return nil
}

func (k *Keeper) askOldHub(ctx context.Context, id Identity, r sitemove.Request) (sitemove.Answer, error) {
	var envelope wire.Envelope
	signed, err := k.sendMove(ctx, id, r, &envelope)
	if err != nil {
		return sitemove.Answer{}, fmt.Errorf("ask %s about a move: %w", id.Hub, err)
	}
	return signed.OpenAnswer(envelope, id.Keys)
}

// sendMove posts a signed request to the hub that an identity names.
func (k *Keeper) sendMove(ctx context.Context, id Identity, r sitemove.Request, answer any) (signed sitemove.Signed, err error) {
	client := k.cfg.Client.For(id)
	trust, err := proof.Trust(client.URL, client.roots()...)
	if err != nil {
		return signed, err
	}
	_, header, err := client.callWith(ctx, trust, http.MethodGet, wire.PathTrust, nil)
	if err != nil {
		return signed, err
	}
	key, err := id.Signer()
	if err != nil {
		return signed, err
	}
	r.Site, r.Challenge = id.Site, rand.Text()
	signed = sitemove.Signed{Certificate: id.Certificate, Nonce: header.Get(wire.HeaderNonce)}
	if signed.Request, err = json.Marshal(r); err != nil {
		return signed, err
	}
	if signed.Signature, err = proof.Sign(key, signed.Text()); err != nil {
		return signed, err
	}
	_, err = client.exchange(ctx, trust, http.MethodPost, sitemove.Path, signed, answer)
	return signed, err
}

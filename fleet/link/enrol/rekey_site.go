package enrol

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/fleet/link/siterekey"
	"github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	rekeyIdleEvery = 5 * time.Second // reads only local state
	rekeyBusyEvery = time.Second
	// checkInEvery is for a hub that was restored from an older backup.
	checkInEvery = 24 * time.Hour
)

// Rekeyer registers this server's node key with the hub, starts the rekey that the hub orders, and replaces the hub
// identity after any rekey. Its own state is only a cache. It is a run.Component for every server.
type Rekeyer struct {
	Keeper  *Keeper // with KeeperConfig.Rekey
	NodeKey tls.Certificate
	// Members returns the names of the datastore's members by ID.
	Members func(context.Context) (map[uint64]string, error)
	// Refused reports whether the hub turns this server's channel away, which is how an order announces itself.
	Refused func() bool
	// NoOrders keeps the hub from starting a rekey.
	NoOrders bool

	order   *rekey.Request
	refusal string
	sent    siterekey.CheckIn
	busy    bool
	repeats int
	next    time.Time

	mu      sync.Mutex
	problem error
}

// Name implements run.Component.
func (r *Rekeyer) Name() string { return "hub-rekey" }

// Run implements run.Component.
func (r *Rekeyer) Run(ctx context.Context, ready func()) error {
	ready()
	for {
		if err := r.reconcile(ctx); err != nil && ctx.Err() == nil {
			r.Keeper.cfg.Log.Debug("check-in at the hub", "err", err) // an older hub has no such route
		}
		pause := rekeyIdleEvery
		if r.busy {
			pause = rekeyBusyEvery
		}
		if !retry.Sleep(ctx, pause) {
			return nil
		}
	}
}

// Problem is set while the hub has not accepted the new identity. It shows the code.
func (r *Rekeyer) Problem() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.problem
}

func (r *Rekeyer) reconcile(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	k := r.Keeper
	id, enrolled := k.Identity()
	if !enrolled || k.cfg.Rekey == nil {
		return nil
	}
	status, err := k.cfg.Rekey.Status(ctx)
	if err != nil {
		return err
	}
	if status.Switched() && id.predates(status) {
		if id, err = k.prepareSuccessor(ctx, status); err != nil {
			return err
		}
	}
	c, successor := siterekey.CheckIn{Certificate: id.Certificate, NodeKey: r.NodeKey.Certificate[0], Node: k.cfg.Node, NoOrders: r.NoOrders}, id.successor(status)
	r.setProblem(id, successor, status)
	if c.Members, err = r.Members(ctx); err != nil {
		return err
	}
	if !slices.Equal(id.Certificate, r.sent.Certificate) { // the order was given to the former identity
		r.order = nil
	}
	switch {
	case r.order == nil:
		c.Progress = status
	case id.predates(status) && satisfies(status, *r.order, c.Members):
		c.Order, c.Progress = r.order.ID, status
	case k.cfg.Leading():
		c.Order, c.Refusal, successor = r.order.ID, r.refusal, nil
	default:
		successor = nil
	}
	if !k.cfg.Leading() { // a follower's status lags, and would make the steps run backwards
		c.Progress = rekey.Status{}
	}
	if !r.due(c, successor, r.order != nil || id.predates(status) || status.Active() || r.Refused()) {
		return nil
	}
	answer, err := r.checkIn(ctx, id, successor, c)
	if err != nil {
		return err
	}
	if !r.busy {
		r.next = time.Now().Add(retry.Delay(checkInEvery, checkInEvery, 0))
	}
	r.order, r.refusal = answer.Order, ""
	switch {
	case answer.Certificate != nil:
		return k.adoptSuccessor(ctx, status, answer.Certificate)
	case r.order != nil && k.cfg.Leading() && (!id.predates(status) || !satisfies(status, *r.order, c.Members)):
		if err = r.start(ctx, *r.order); err != nil {
			r.refusal = strings.TrimSuffix(err.Error()+"; "+remedy.Of(err), "; ")
		}
	}
	return err
}

// due reports whether to check in now: at once after a change, and then with a backoff.
func (r *Rekeyer) due(c siterekey.CheckIn, successor *Identity, busy bool) bool {
	if successor != nil {
		c.CSR = []byte(successor.Rekey) // real requests differ in their signatures
	}
	if busy != r.busy || !reflect.DeepEqual(c, r.sent) {
		r.sent, r.busy, r.repeats = c, busy, 0
	} else if time.Now().Before(r.next) {
		return false
	}
	limit := time.Hour
	if busy {
		limit = 30 * time.Second
	}
	r.next = time.Now().Add(retry.Delay(2*time.Second, limit, r.repeats))
	r.repeats++
	return true
}

// satisfies reports whether a rekey makes the ordered one needless: no excluded or departed server has its keys.
func satisfies(status rekey.Status, order rekey.Request, members map[uint64]string) bool {
	servers := slices.Collect(maps.Values(members))
	return status.ID == order.ID || !slices.ContainsFunc(status.Members, func(m rekey.Member) bool {
		return slices.Contains(order.Without, m.Name) || (!m.Agent && !slices.Contains(servers, m.Name))
	})
}

func (r *Rekeyer) start(ctx context.Context, order rekey.Request) error {
	if r.NoOrders {
		return remedy.Wrap(errors.New("its hub-reach is below admin"), "run `atoll site rekey` on one of its servers")
	}
	_, err := r.Keeper.cfg.Rekey.Start(ctx, order)
	return err
}

func (r *Rekeyer) setProblem(id Identity, successor *Identity, status rekey.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.problem = nil; successor == nil {
		return
	}
	code, err := successor.code()
	if r.problem = err; err != nil {
		return
	}
	var without strings.Builder
	for _, m := range status.Removed {
		without.WriteString(" --without " + m.Name)
	}
	r.problem = remedy.Wrap(fmt.Errorf("the hub has not accepted the site's new identity yet, which has the code %s", code),
		"where you manage the hub, run `atoll fleet site rekey%s --reason TEXT --code %s --yes %s`", &without, code, id.Site)
}

func (i Identity) code() (string, error) {
	key, err := i.Signer()
	if err != nil {
		return "", err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	return CodeOf(KeyHash(public)), err
}

func (r *Rekeyer) checkIn(ctx context.Context, id Identity, successor *Identity, c siterekey.CheckIn) (none siterekey.Answer, err error) {
	if successor != nil {
		if c.CSR, err = successor.request(); err != nil {
			return none, err
		}
	}
	client := r.Keeper.cfg.Client.For(id)
	trust, err := proof.Trust(client.URL, client.roots()...)
	if err != nil {
		return none, err
	}
	_, header, err := client.callWith(ctx, trust, http.MethodGet, wire.PathTrust, nil)
	if err != nil {
		return none, err
	}
	signed, err := r.sign(id, c, header.Get(wire.HeaderNonce))
	if err != nil {
		return none, err
	}
	var envelope wire.Envelope
	if _, err := client.exchange(ctx, trust, http.MethodPost, siterekey.Path, signed, &envelope); err != nil {
		return none, err
	}
	return signed.OpenAnswer(envelope, id.Keys)
}

func (r *Rekeyer) sign(id Identity, c siterekey.CheckIn, nonce string) (signed siterekey.Signed, err error) {
	nodeKey, ok := r.NodeKey.PrivateKey.(crypto.Signer)
	if !ok {
		return signed, errors.New("the node key cannot sign")
	}
	siteKey, err := id.Signer()
	if err != nil {
		return signed, err
	}
	signed.Nonce = nonce
	if signed.CheckIn, err = json.Marshal(c); err != nil {
		return signed, err
	}
	if signed.BySite, err = proof.Sign(siteKey, signed.Text()); err != nil {
		return signed, err
	}
	signed.ByNode, err = proof.Sign(nodeKey, signed.Text())
	return signed, err
}

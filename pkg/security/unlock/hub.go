package unlock

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	hubTimeout      = 15 * time.Second
	hubRefreshEvery = 24 * time.Hour
)

// HubRoute is all that a locked server needs to reach its hub.
type HubRoute struct {
	URL   string   `json:"url"`
	Site  string   `json:"site"`
	Roots [][]byte `json:"roots"` // PEM; an empty entry stands for the system's CAs
	Proxy string   `json:"proxy,omitempty"`
}

// HubClient returns the hub's answer to request, or the hub's ID if request is nil.
type HubClient func(ctx context.Context, route HubRoute, request *diskkey.Request) ([]byte, error)

type hubRecord struct {
	Route    HubRoute   `json:"route"`
	ID       diskkey.ID `json:"id"`
	Envelope []byte     `json:"envelope"`
}

type hubState struct {
	route   func() (HubRoute, bool) // under Disk.mu, as is problem
	problem error

	routeRead time.Time // for record.Route

	tried    HubRoute
	next     time.Time // of the next call
	failures int
	pending  <-chan hubAnswer
	refusal  error // of the last request for the share
}

func (h *hubState) backOff(limit time.Duration) {
	h.next = time.Now().Add(retry.Delay(2*time.Second, limit, h.failures))
	h.failures++
}

// UseHub makes the hub a helper in mode peers, and the way to the owner in either mode. route returns false until the site has enrolled.
func (d *Disk) UseHub(route func() (HubRoute, bool)) { d.set(func() { d.hub.route = route }) }

func (d *Disk) hubRecord() (h hubRecord, err error) {
	text, err := d.seed.decrypt(d.record.Hub)
	if err == nil {
		err = json.Unmarshal(text, &h)
	}
	return h, err
}

// hubAnswer is the outcome of a request for the share.
type hubAnswer struct {
	share []byte
	err   error
}

// askHub waits only briefly, and leaves a slow answer to a later call. After a power cut the uplink is usually the last
// to return, and must not keep the node from asking its peers.
func (d *Disk) askHub(ctx context.Context) (k key, err error) {
	if d.hub.pending == nil {
		if time.Now().Before(d.hub.next) {
			return k, d.hub.refusal
		}
		if d.hub.pending, err = d.requestFromHub(ctx); err != nil {
			return k, err
		}
	}
	select {
	case <-time.After(answerTimeout):
		return k, cmp.Or(d.hub.refusal, errors.New("no answer yet"))
	case answer := <-d.hub.pending:
		d.hub.pending = nil
		if k, ok := d.seed.join(answer.share); ok {
			return k, nil
		}
		d.hub.refusal = cmp.Or(answer.err, errors.New("the answer does not hold this disk's share"))
		d.hub.backOff(20 * time.Second)
		return k, d.hub.refusal
	}
}

// requestFromHub starts a call that ends within hubTimeout, whether or not anybody reads the result.
func (d *Disk) requestFromHub(ctx context.Context) (<-chan hubAnswer, error) {
	h, err := d.hubRecord()
	if err != nil {
		return nil, err
	}
	request, open, err := d.identity.Ask(h.Envelope)
	if err != nil {
		return nil, err
	}
	result := make(chan hubAnswer, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, hubTimeout)
		defer cancel()
		answer, err := d.Hub(ctx, h.Route, &request)
		share, _ := open(answer) // join refuses an empty share
		result <- hubAnswer{share, err}
	}()
	return result, nil
}

// refreshHub returns the value for record.Hub. The stored route changes only to one that has worked.
func (d *Disk) refreshHub(ctx context.Context) []byte {
	var current func() (HubRoute, bool)
	d.set(func() { current = d.hub.route })
	if current == nil {
		return nil
	}
	route, ok := current()
	if !ok || (reflect.DeepEqual(route, d.hub.tried) && time.Now().Before(d.hub.next)) {
		return d.record.Hub
	}
	d.hub.tried = route
	stored, err := d.envelopeForHub(ctx, route)
	var problem error
	if err == nil {
		d.hub.next, d.hub.failures = time.Now().Add(hubRefreshEvery), 0
	} else {
		d.hub.backOff(10 * time.Minute)
		if stored = d.record.Hub; stored == nil {
			problem = remedy.Wrap(fmt.Errorf("the hub cannot unlock this disk yet: %w", err), "check the uplink, and upgrade the hub if it is older than this node")
		}
	}
	d.set(func() { d.hub.problem = problem })
	return stored
}

func (d *Disk) envelopeForHub(ctx context.Context, route HubRoute) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, hubTimeout)
	defer cancel()
	id, err := d.Hub(ctx, route, nil)
	if err != nil {
		return nil, err
	}
	h := hubRecord{Route: route, ID: diskkey.ID(id)}
	if old, err := d.hubRecord(); err == nil && old.ID == h.ID && reflect.DeepEqual(old.Route, route) {
		return d.record.Hub, nil
	}
	if h.Envelope, err = d.identity.Envelope(h.ID, d.key.share()); err != nil {
		return nil, err
	}
	text, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	return d.seed.encrypt(text)
}

package enrol

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// Shared is one value in the site's datastore, which all its servers see.
type Shared interface {
	// Get returns the value and its revision; nil and 0 when there is none.
	Get(ctx context.Context) (value []byte, revision int64, err error)
	// Put replaces the value if its revision is still that one. ok tells whether it was.
	Put(ctx context.Context, value []byte, revision int64) (ok bool, err error)
}

// KeeperConfig is what a site's side needs.
type KeeperConfig struct {
	Client Client
	Token  string // empty: the waiting room
	Made   bool   // Token, by FromSiteToken: a hub that does not know it has a waiting room, too
	Site   string // the name that the site would like
	Node   string
	File   string // where this server keeps the identity
	Shared Shared
	Secret []byte // of the site, under which the identity is shared
	// Leading tells whether this server is the one that asks the hub.
	Leading  func() bool
	Changed  func() // another identity or certificate; may be nil
	Hardware string
	Now      func() time.Time
	Log      *slog.Logger
	// Rekey is nil where atoll does not manage the site's keys.
	Rekey rekey.Site
}

// Keeper sees to it that a site has an identity and all its servers the same: made on one of them, shared through the datastore, certified by
// the hub, renewed in time. The key is shared before the hub is asked, so that whoever leads next goes on with the same one and a token with
// one use is enough for a site.
//
// A hub may come not to know the site any more: a person has revoked it, or deleted it, or the hub is that of an older backup. The site then enrols
// again, with other keys, as soon as one of its servers is given a token that it has not had before. It is a run.Component.
type Keeper struct {
	cfg     KeeperConfig
	wrapper wrapper

	changing sync.Mutex // held from reading the shared identity to storing it, which a Rekeyer does too

	mu      sync.Mutex
	id      Identity
	have    bool
	problem error
	force   bool // renew, whatever our clock says
	wake    chan struct{}
}

const (
	keepEvery     = time.Minute
	keepEarly     = 5 * time.Second // while there is no certificate
	renewAgain    = time.Hour       // after a failure
	refusedPause  = time.Minute
	expiringSoon  = 24 * time.Hour
	identityPerms = 0o600
)

// NewKeeper returns a keeper that has read what is on this server's disk.
func NewKeeper(cfg KeeperConfig) (*Keeper, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Changed == nil {
		cfg.Changed = func() {}
	}
	w, err := newWrapper(cfg.Secret)
	if err != nil {
		return nil, err
	}
	k := &Keeper{cfg: cfg, wrapper: w, wake: make(chan struct{}, 1)}
	data, err := os.ReadFile(cfg.File)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("read the identity of this site: %w", err)
	default:
		id, err := parseIdentity(data)
		if errors.Is(err, versioned.ErrNewer) { // the node starts all the same; advance reports the file
			break
		}
		if err != nil { // the others have it, or a new one is made
			cfg.Log.Warn("the identity of this site on this disk is damaged and is fetched anew", "err", err)
			break
		}
		k.id, k.have = id, id.belongsTo(cfg.Client.URL)
	}
	return k, nil
}

// Name implements run.Component.
func (k *Keeper) Name() string { return "hub-identity" }

// Run implements run.Component.
func (k *Keeper) Run(ctx context.Context, ready func()) error {
	ready()
	for {
		pause := k.step(ctx)
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-k.wake:
			timer.Stop()
		case <-ctx.Done():
			timer.Stop()
			return nil
		}
	}
}

// Renew asks for a new certificate at the next occasion, because the hub refused the present one.
func (k *Keeper) Renew() {
	k.mu.Lock()
	k.force = true
	k.mu.Unlock()
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Identity returns what this server knows; false before the site is enrolled.
func (k *Keeper) Identity() (Identity, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.id, k.have && k.id.Enrolled()
}

// Problem is what keeps the site from being enrolled or its certificate from being renewed, or nil.
func (k *Keeper) Problem() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.problem
}

// step brings disk, datastore and hub together once, and returns when to do so again.
func (k *Keeper) step(ctx context.Context) time.Duration {
	k.changing.Lock()
	defer k.changing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	pause, err := k.advance(ctx)
	if ctx.Err() != nil && err != nil {
		return pause
	}
	k.mu.Lock()
	was := k.problem
	k.problem = err
	k.mu.Unlock()
	if err != nil && (was == nil || was.Error() != err.Error()) {
		k.cfg.Log.Warn("identity of this site at the hub", "err", err, "try", remedy.Of(err))
	}
	return pause
}

func (k *Keeper) advance(ctx context.Context) (time.Duration, error) {
	if err := identityFormat.CheckFile(k.cfg.File); err != nil {
		return keepEvery, err
	}
	id, revision, err := k.shared(ctx)
	if err != nil {
		return keepEarly, err
	}
	if !k.cfg.Leading() {
		if id.Enrolled() {
			return keepEvery, nil
		}
		return keepEarly, nil
	}
	if id.Key == nil {
		if id, revision, err = k.newKeys(ctx, id, revision); err != nil {
			return keepEarly, err
		}
	}
	if !id.Enrolled() {
		return k.enrol(ctx, id, revision)
	}
	k.mu.Lock()
	forced := k.force
	k.force = false
	k.mu.Unlock()
	if now := k.cfg.Now(); now.Before(id.renewAt()) && !forced && !k.otherToken(id) {
		return min(keepEvery, max(time.Second, id.renewAt().Sub(now))), nil
	}
	return k.renew(ctx, id, revision)
}

// shared returns the identity that the site has in common. What this server has alone becomes that of all.
func (k *Keeper) shared(ctx context.Context) (Identity, int64, error) {
	data, revision, err := k.cfg.Shared.Get(ctx)
	if err != nil {
		return Identity{}, 0, fmt.Errorf("read the identity of this site: %w", err)
	}
	k.mu.Lock()
	mine, have := k.id, k.have
	k.mu.Unlock()
	if len(data) > 0 {
		id, err := k.wrapper.open(data)
		if err == nil && id.belongsTo(k.cfg.Client.URL) && (!have || !mine.movedBeyond(id) && !mine.hasNewerHubKeys(id)) {
			return id, revision, k.take(id)
		}
		if errors.Is(err, versioned.ErrNewer) {
			return Identity{}, 0, err
		}
		if err != nil && !have {
			return Identity{}, 0, remedy.Wrap(err, "start all servers of the site with the same site token")
		}
	}
	if !have || !k.cfg.Leading() {
		return Identity{}, revision, nil
	}
	revision, err = k.share(ctx, mine, revision)
	return mine, revision, err
}

// share makes an identity that of all servers, and then this one's.
func (k *Keeper) share(ctx context.Context, id Identity, revision int64) (int64, error) {
	data, err := k.wrapper.seal(id)
	if err != nil {
		return 0, err
	}
	ok, err := k.cfg.Shared.Put(ctx, data, revision)
	if err != nil {
		return 0, fmt.Errorf("share the identity of this site: %w", err)
	}
	if !ok {
		return 0, errors.New("another server of the site changes its identity at this moment")
	}
	if err := k.take(id); err != nil {
		return 0, err
	}
	_, revision, err = k.cfg.Shared.Get(ctx)
	return revision, err
}

// take keeps an identity on this server.
func (k *Keeper) take(id Identity) error {
	data, err := id.format().Marshal(id)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(k.cfg.File), 0o700); err != nil {
		return fmt.Errorf("keep the identity of this site: %w", err)
	}
	if _, err := atomicfile.WriteIfChanged(k.cfg.File, data, identityPerms); err != nil {
		return err
	}
	k.mu.Lock()
	changed := !k.have || !bytes.Equal(k.id.Certificate, id.Certificate) || !bytes.Equal(k.id.Key, id.Key)
	if k.id.Rekey != id.Rekey {
		k.problem = nil // of the former identity
	}
	k.id, k.have = id, true
	k.mu.Unlock()
	if changed {
		k.cfg.Changed()
	}
	return nil
}

// otherToken tells whether this server was given another token than the site has had so far.
func (k *Keeper) otherToken(id Identity) bool {
	return k.cfg.Token != "" && id.Token != hashSecret(k.cfg.Token)
}

// newKeys makes and shares keys to enrol with. Those of a site that was enrolled stay until the new ones are in: its secrets are sealed to them.
func (k *Keeper) newKeys(ctx context.Context, id Identity, revision int64) (Identity, int64, error) {
	client := k.cfg.Client.For(id)
	made, err := NewIdentity(client.URL)
	if err != nil {
		return id, revision, err
	}
	made.Roots, made.Epoch, made.FormerHubs = client.Roots, id.Epoch, id.FormerHubs
	if status, err := k.rekeyStatus(ctx); err != nil {
		return id, revision, err
	} else if status.Switched() {
		made.Rekey = status.ID
	}
	if id.Enrolled() {
		id.Next = &made
	} else {
		id = made
	}
	revision, err = k.share(ctx, id, revision)
	return id, revision, err
}

// enrol asks the hub to let in the keys of a site that has not been in yet, or its next ones.
func (k *Keeper) enrol(ctx context.Context, id Identity, revision int64) (time.Duration, error) {
	had := id
	if id.Next != nil {
		id = *id.Next
		id.FormerSeals = append([]string{had.Seal}, had.FormerSeals[:min(len(had.FormerSeals), maxFormerSeals-1)]...)
	}
	client := k.cfg.Client.For(had)
	answer, err := client.Enrol(ctx, id, Request{Token: k.cfg.Token, Made: k.cfg.Made, Site: k.cfg.Site, Node: k.cfg.Node, Hardware: k.cfg.Hardware})
	if errors.Is(err, ErrRevoked) { // let in, and revoked before the answer was here: these keys are out for good
		_, _, keysErr := k.newKeys(ctx, had, revision)
		return keepEarly, errors.Join(err, keysErr)
	}
	if err != nil {
		if errors.Is(err, ErrRefused) {
			return refusedPause, err
		}
		return keepEarly, err
	}
	if answer.Waiting {
		return min(max(time.Second, time.Duration(answer.Retry)*time.Second), time.Minute),
			remedy.Wrap(fmt.Errorf("the hub waits for a person to approve this site; it shows the code %s", wire.OneLine(answer.Code)),
				"compare the code and run `atoll fleet site approve --site NAME %s` where you manage the hub", wire.OneLine(answer.Code))
	}
	id.Site, id.Certificate, id.Keys, id.Roots, id.Token = answer.Site, answer.Certificate, answer.Keys, answer.Roots, hashSecret(k.cfg.Token)
	if _, err := k.share(ctx, id, revision); err != nil {
		return keepEarly, err
	}
	k.cfg.Log.Info("this site is enrolled at the hub", "site", id.Site, "hub", id.Hub)
	return keepEvery, nil
}

// enrolAgain asks with a token that is new to the site, because the hub does not know it any more. lost is what the hub said.
func (k *Keeper) enrolAgain(ctx context.Context, id Identity, revision int64, lost error) (pause time.Duration, err error) {
	// A rekey changes the site token, and with it the token that is made from it. The hub does not know that one.
	if status, err := k.rekeyStatus(ctx); err != nil || k.cfg.Made && id.predates(status) {
		return refusedPause, err
	}
	if id.Next == nil {
		if id, revision, err = k.newKeys(ctx, id, revision); err != nil {
			return keepEarly, err
		}
	}
	pause, err = k.enrol(ctx, id, revision)
	if errors.Is(err, ErrRefused) {
		err = fmt.Errorf("%w; and the token that the site was given since: %w", lost, err)
	}
	return pause, err
}

func (k *Keeper) renew(ctx context.Context, id Identity, revision int64) (time.Duration, error) {
	client := k.cfg.Client.For(id)
	answer, err := client.Renew(ctx, id)
	if k.otherToken(id) && lost(err) {
		return k.enrolAgain(ctx, id, revision, err)
	}
	if err != nil {
		leaf, leafErr := id.Leaf()
		if leafErr == nil && k.cfg.Now().Before(leaf.NotAfter.Add(-expiringSoon)) && !errors.Is(err, ErrRefused) {
			k.cfg.Log.Debug("certificate not renewed yet", "err", err)
			if k.otherToken(id) { // somebody waits for it
				return keepEvery, nil
			}
			return renewAgain, nil // a cut line is nobody's problem while there are weeks left
		}
		return refusedPause, err
	}
	id.Certificate, id.Keys, id.Token, id.Next = answer.Certificate, answer.Keys, hashSecret(k.cfg.Token), nil
	if len(answer.Roots) > 0 {
		id.Roots = answer.Roots
	}
	if _, err := k.share(ctx, id, revision); err != nil {
		return keepEarly, err
	}
	k.cfg.Log.Info("certificate of this site renewed", "site", id.Site)
	return keepEvery, nil
}

// lost tells whether the hub no longer knows the site, or is another one at the same address. That a token pins the new one is checked with the token.
func lost(err error) bool {
	var unknown x509.UnknownAuthorityError
	return errors.Is(err, ErrRefused) || errors.As(err, &unknown)
}

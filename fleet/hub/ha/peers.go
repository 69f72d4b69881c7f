package ha

import (
	"context"
	"encoding/json"
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

const (
	heartbeatEvery = 3 * time.Second
	deadAfter      = 15 * time.Second
)

// heartbeat is the state of this replica's regular write, which waits for the same locks as every other write.
type heartbeat struct {
	began time.Time // zero unless a write is under way
	err   error     // of the last write that has ended
}

// Heartbeat reports this replica as alive until ctx ends.
func (e *Elector) Heartbeat(ctx context.Context) error {
	var err error
	for range loop.NowAndEvery(ctx, heartbeatEvery) {
		e.heartbeat.Store(&heartbeat{began: time.Now(), err: err})
		err = e.cfg.Sites.ChangeObject(ctx, kindPeer, e.cfg.ID, func(old []byte) ([]byte, error) {
			var p peer
			if old != nil {
				_ = json.Unmarshal(old, &p) // a damaged row is overwritten
			}
			return json.Marshal(peer{ID: e.cfg.ID, URL: e.cfg.URL, Beat: p.Beat + 1, RekeyStep: e.cfg.RekeyStep, RolloutOwners: true})
		})
		e.heartbeat.Store(&heartbeat{err: err})
		if err != nil && ctx.Err() == nil {
			e.cfg.Log.Warn("the other hubs may take this one for dead", "err", err)
		}
	}
	leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	_ = e.cfg.Sites.DeleteObject(leaving, kindPeer, e.cfg.ID) // otherwise the missing heartbeat shows it
	return nil
}

// reapPeers marks the sites of dead replicas as away. Silence is measured by this replica's own clock.
func (e *Elector) reapPeers(ctx context.Context) error {
	type seen struct {
		beat  int64
		since time.Time
	}
	known := map[string]seen{}
	began, unregistered := time.Now(), true
	for range loop.Every(ctx, heartbeatEvery) {
		bodies, err := e.cfg.Sites.Objects(ctx, kindPeer)
		if err != nil {
			continue // losing the database also loses the lock, which ends the term
		}
		if unregistered && time.Since(began) > deadAfter { // every live replica has sent a heartbeat by now
			unregistered = e.reapUnregistered(ctx, bodies) != nil
		}
		for _, body := range bodies {
			var p peer
			if json.Unmarshal(body, &p) != nil || p.ID == e.cfg.ID {
				continue
			}
			if k, ok := known[p.ID]; !ok || k.beat != p.Beat {
				known[p.ID] = seen{p.Beat, time.Now()}
				continue
			}
			if time.Since(known[p.ID].since) < deadAfter {
				continue
			}
			n, err := e.cfg.Sites.DisconnectAll(ctx, func(hub string) bool { return hub == p.ID })
			if err == nil {
				err = e.cfg.Sites.DeleteObject(ctx, kindPeer, p.ID)
			}
			e.cfg.Log.Warn("a hub is dead", "id", p.ID, "sitesAway", n, "err", err)
		}
	}
	return nil
}

// reapUnregistered marks sites as away whose hub never sent a heartbeat: a single hub that used this database before,
// or one from a restored backup.
func (e *Elector) reapUnregistered(ctx context.Context, peers [][]byte) error {
	alive := map[string]bool{e.cfg.ID: true}
	for _, body := range peers {
		var p peer
		if json.Unmarshal(body, &p) == nil {
			alive[p.ID] = true
		}
	}
	n, err := e.cfg.Sites.DisconnectAll(ctx, func(hub string) bool { return !alive[hub] })
	if n > 0 || err != nil {
		e.cfg.Log.Warn("sites were connected to a hub that is no more", "sitesAway", n, "err", err)
	}
	return err
}

// RekeySteps returns the Config.RekeyStep of each live replica, by its ID.
func (e *Elector) RekeySteps(ctx context.Context) (map[string]string, error) {
	bodies, err := e.cfg.Sites.Objects(ctx, kindPeer)
	steps := map[string]string{}
	for _, body := range bodies {
		var p peer
		if json.Unmarshal(body, &p) == nil {
			steps[p.ID] = p.RekeyStep
		}
	}
	return steps, err
}

// peerURL returns the address of another replica, or "" if it has not registered.
func (e *Elector) peerURL(ctx context.Context, id string) string {
	if id == "" {
		return ""
	}
	body, err := e.cfg.Sites.Object(ctx, kindPeer, id)
	var to peer
	if err != nil || json.Unmarshal(body, &to) != nil {
		return ""
	}
	return to.URL
}

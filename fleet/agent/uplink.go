package agent

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/atollhq/atoll/fleet/agent/images"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/agent/uplink"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// newUplink returns the monitor of one term, which already pauses what the previous leader had paused.
func (a *Agent) newUplink(ctx context.Context, sets *images.Sets, states *report.States) *uplink.Monitor {
	m := uplink.New(uplink.Config{
		Settings: a.cfg.Uplink, KV: a.cfg.KV, Probe: a.probeAddress, Redial: a.Reconnect, Log: a.log,
		Changed: func(s uplink.State) {
			sets.Pause(s.Images)
			pace.Poke(states.Changed)
		},
	})
	m.Load(ctx)
	return m
}

func (a *Agent) probeAddress(ctx context.Context) (string, error) {
	id, ok := a.cfg.Identity.Identity()
	if !ok {
		return "", errors.New("this site has not enrolled at the hub yet")
	}
	trust, err := a.cfg.trust(id)
	if err != nil {
		return "", err
	}
	return uplink.Probe(ctx, a.cfg.hubOf(id).URL, trust, a.cfg.Proxy)
}

// monitor is nil unless this server leads.
func (a *Agent) monitor() *uplink.Monitor {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.talk == nil {
		return nil
	}
	return a.talk.uplink
}

// BackupsPaused returns a channel that is closed if the backup link pauses backups, or when it next does.
func (a *Agent) BackupsPaused() <-chan struct{} {
	if m := a.monitor(); m != nil {
		return m.BackupsPaused()
	}
	paused := make(chan struct{})
	if a.cfg.Uplink() != nil { // a server that has just become the leader does not know the link yet
		close(paused)
	}
	return paused
}

// LogsPaused reports whether the backup link pauses logs.
func (a *Agent) LogsPaused() bool {
	m := a.monitor()
	return m != nil && m.State().Logs
}

func uplinkNotes(ctx context.Context, kv KV) []error {
	if link, _ := uplink.Read(ctx, kv); link.Metered { // the status names a datastore that does not answer
		return []error{remedy.Wrap(errors.New(link.Message), "have the main link repaired; transfers then resume by themselves")}
	}
	return nil
}

// offlineNoteAfter outlasts a restart of the hub.
const offlineNoteAfter = time.Minute

// connectionNote describes a connection to the hub that is impaired or has been missing for a while, unless Troubles
// does. Some captive portals only drop packets, and look like a cut uplink.
func (a *Agent) connectionNote(ctx context.Context) error {
	_, enrolled := a.cfg.Identity.Identity()
	switch c := a.Status().Channel; {
	case !enrolled:
	case c == nil:
		var l line
		text, _, err := a.cfg.KV.Get(ctx, keyUplink)
		if err == nil && wire.Unmarshal(text, &l) == nil && !l.Online && l.Node != a.cfg.Node && time.Since(l.Since) > offlineNoteAfter {
			return remedy.Wrap(errors.New("the site is not connected to the hub"), "run `sudo atoll status` on %s for the cause", l.Node)
		}
	case c.Online:
		return c.BlackHole
	case cmp.Or(c.Refused, c.Untrusted, c.Intercepted) == nil && time.Since(c.Since) > offlineNoteAfter:
		return remedy.Wrap(errors.New("the site is not connected to the hub: "+c.Error), "%s", cmp.Or(c.Remedy,
			"run `sudo atoll diagnose`; if the network has a captive portal, sign in there. The site reconnects by itself"))
	}
	return nil
}

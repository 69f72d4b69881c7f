package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// ReadHold returns the site's hold, which may have run out, or nil. A record that cannot be read is a hold until
// somebody resumes, because it once was one.
func ReadHold(ctx context.Context, kv KV) (*wire.Hold, error) { return records.ReadHold(ctx, kv) }

// SetHold postpones the site's changes; nil ends the hold. Any server may call it, and the leader reads the hold before
// each activation.
func SetHold(ctx context.Context, kv KV, hold *wire.Hold) error {
	if hold == nil {
		return kv.Delete(ctx, records.KeyHold)
	}
	epoch, _, err := kv.Get(ctx, keyEpoch)
	if err != nil {
		return err
	}
	if epoch == nil {
		return remedy.Instead(errors.New("this site has no hub, so there are no releases to hold"), "run this on a site that was started with --hub")
	}
	data, err := records.HoldFormat.Marshal(hold)
	if err == nil {
		_, err = kv.Put(ctx, records.KeyHold, data, -1)
	}
	return err
}

// Notes are for the status page of any server: the hold, and the apps that wait. A datastore without quorum gives none,
// and the status page names that cause by itself.
func (a *Agent) Notes() []error {
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	notes := append(recoveryNotes(ctx, a.cfg.KV), uplinkNotes(ctx, a.cfg.KV)...)
	if note := a.connectionNote(ctx); note != nil {
		notes = append(notes, note)
	}
	if hold, _ := ReadHold(ctx, a.cfg.KV); hold.Active(a.cfg.Now()) {
		until := "until somebody resumes"
		if !hold.Until.IsZero() {
			until = "until " + hold.Until.Local().Format("2006-01-02 15:04 MST")
		}
		notes = append(notes, remedy.Wrap(fmt.Errorf("changes are on hold %s: %s", until, hold.Reason), "run `sudo atoll resume` to allow changes again"))
	}
	record, _, err := activator.ReadRecord(ctx, a.cfg.KV)
	if err != nil {
		if errors.Is(err, versioned.ErrNewer) {
			notes = append(notes, err)
		}
		return notes
	}
	for _, app := range record.Waiting {
		notes = append(notes, fmt.Errorf("app %s has a change that is not active yet: %s", app.Name, app.Text))
	}
	return notes
}

// UpgradeGate says why no node may begin its upgrade now, or returns "". labels are those of the ClusterVersion.
func (a *Agent) UpgradeGate(ctx context.Context, labels map[string]string) string {
	if a.cfg.PowerGate != nil {
		if reason := a.cfg.PowerGate(); reason != "" {
			return reason
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	d, err := activator.UpgradeDecision(ctx, a.cfg.Now, a.depot, labels[LabelApp])
	if err != nil {
		return "the site's windows are not known now: " + err.Error()
	}
	return d.Text
}

// facts returns the site's hold and, on the leader, its releases.
func (a *Agent) facts(ctx context.Context) operation.Facts {
	f := operation.Facts{}
	if hold, _ := ReadHold(ctx, a.cfg.KV); hold.Active(a.cfg.Now()) { // UpgradeGate reports a datastore that fails
		f[operation.Hold] = "changes are held at the site: " + hold.Reason
	}
	a.mu.Lock()
	talk := a.talk
	a.mu.Unlock()
	if talk != nil { // a release that waits for the turn does not interrupt the holder
		f[operation.Release] = talk.activator.Releasing(ctx, a.cfg.Operations.Turn().Node == "")
	}
	return f
}

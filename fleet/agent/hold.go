package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/activation"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/remedy"
)

const keyHold = "hold"

// ReadHold returns the site's hold, which may have run out, or nil. A record that cannot be read is a hold until
// somebody resumes, because it once was one.
func ReadHold(ctx context.Context, kv KV) (*wire.Hold, error) {
	data, _, err := kv.Get(ctx, keyHold)
	if err != nil || data == nil {
		return nil, err
	}
	var hold wire.Hold
	if holdFormat.Check("the hold", data) != nil || wire.Unmarshal(data, &hold) != nil || hold.Reason == "" {
		return &wire.Hold{Reason: "the record of the hold is damaged or of a newer atoll"}, nil
	}
	return &hold, nil
}

// SetHold postpones the site's changes; nil ends the hold. Any server may call it, and the leader reads the hold before
// each activation.
func SetHold(ctx context.Context, kv KV, hold *wire.Hold) error {
	if hold == nil {
		return kv.Delete(ctx, keyHold)
	}
	epoch, _, err := kv.Get(ctx, keyEpoch)
	if err != nil {
		return err
	}
	if epoch == nil {
		return remedy.Instead(errors.New("this site has no hub, so there are no releases to hold"), "run this on a site that was started with --hub")
	}
	data, err := holdFormat.Marshal(hold)
	if err == nil {
		_, err = kv.Put(ctx, keyHold, data, -1)
	}
	return err
}

// Notes are for the status page of any server: the hold, and the apps that wait. A datastore without quorum gives none,
// and the status page names that cause by itself.
func (a *Agent) Notes() []error {
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	notes := recoveryNotes(ctx, a.cfg.KV)
	if hold, _ := ReadHold(ctx, a.cfg.KV); hold.Active(a.cfg.Now()) {
		until := "until somebody resumes"
		if !hold.Until.IsZero() {
			until = "until " + hold.Until.Local().Format("2006-01-02 15:04 MST")
		}
		notes = append(notes, remedy.Wrap(fmt.Errorf("changes are on hold %s: %s", until, hold.Reason), "run `sudo atoll resume` to allow changes again"))
	}
	record, _, err := readActivation(ctx, a.cfg.KV)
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
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	d, err := upgradeDecision(ctx, a.cfg, a.depot, labels[LabelApp])
	if err != nil {
		return "the site's windows are not known now: " + err.Error()
	}
	return d.Text
}

// upgradeDecision decides on the next step of an upgrade that the app has activated, or a person if app is empty.
func upgradeDecision(ctx context.Context, cfg Config, d *depot, app string) (activation.Decision, error) {
	record, _, err := readActivation(ctx, cfg.KV)
	if err != nil {
		return activation.Decision{}, err
	}
	hold, err := ReadHold(ctx, cfg.KV)
	if err == nil {
		err = d.checkCurrent(ctx)
	}
	if err != nil {
		return activation.Decision{}, err
	}
	first := false
	if active, has := byName(d.current())[app]; has {
		t, err := readTrial(ctx, cfg.KV, app)
		key := wantKey(active)
		if err != nil || active.Activation == wire.ActivateNow || t.Bad == key { // an undo, an override or a rollback
			return activation.Decision{}, err
		}
		first = record.First[app] == key
	}
	return activation.Permit(record.site(cfg.Now(), d.assigned(), &calendarCache{}, hold), first), nil
}

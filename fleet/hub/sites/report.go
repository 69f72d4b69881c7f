package sites

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
)

// stateNumbers are how states are stored. Their order is not that of wire.States: numbers stay.
var stateNumbers = []wire.State{wire.StateHealthy, wire.StateProgressing, wire.StateWaiting, wire.StatePending, wire.StateHeld, wire.StateDegraded, wire.StateFailed, wire.StateRolledBack}

func stateOf(n int) wire.State {
	if n < 0 || n >= len(stateNumbers) {
		return wire.StateFailed
	}
	return stateNumbers[n]
}

// Report stores what a site said of its apps and returns the hash of all that is known of them now.
// The report has passed its Check. Errors: ErrNotFound.
func (s *Store) Report(ctx context.Context, site string, r *wire.Report) (hash wire.Digest, err error) {
	var stored wire.Digest
	err = s.editOne(ctx, site, true, func(ctx context.Context, t *tx, d *draft) error {
		before := d.site.Status
		// A new version is how watchers learn of changed apps, whatever the site's own row says.
		if r.All || len(r.Apps)+len(r.Gone) > 0 {
			d.apps, d.touched = d.apps.after(r, s.now()), true
		}
		if st := &d.site.Status; len(r.Nodes) > 0 {
			takeNodes(st, r.Nodes)
			st.Uplink = uplink(st)
		}
		noteHold(&d.site.Status, r.Hold, s.now())
		d.site.Status.TakeTurn(r.Turn, s.now())
		d.site.Status.TakeStorage(r)
		d.site.Status.TakeLink(r.Uplink, s.now())
		d.site.Status.TakeDevices(r.Devices, s.now())
		d.site.Status.HostUpdate = hostorder.WithProgress(d.site.Status.HostUpdate, r.HostUpdate, s.now())
		if r.Trade != nil && d.site.Status.Phase == api.PhaseConnected { // a report may be stored after its connection has ended
			d.site.Status.TakeTrade(*r.Trade, "", s.now())
		}
		apps := t.statusesOf(d)
		stored = wire.StatesHash(apps)
		err := t.summarize(ctx, d, apps, r.Generation)
		d.recordReport(&before, r, t.exact)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("report of site %s: %w", site, err)
	}
	return stored, nil
}

func digestBytes(d wire.Digest) []byte {
	data, err := hex.DecodeString(d.Hex())
	if err != nil {
		return nil
	}
	return data
}

func digestOf(data []byte) wire.Digest {
	if len(data) == 0 {
		return ""
	}
	return wire.Digest("sha256:" + hex.EncodeToString(data))
}

// Apps returns what a site said last of its apps, by name.
func (s *Store) Apps(ctx context.Context, site string) ([]wire.AppStatus, error) {
	st, err := s.State(ctx, site)
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return st.Apps(), nil
}

// AppOnSite is an app's state on one site.
type AppOnSite struct {
	Site string `json:"site"`
	wire.AppStatus
}

// AppEverywhere returns an app's state on all sites that have it, by site. states chooses; none is all.
func (s *Store) AppEverywhere(ctx context.Context, app string, states ...wire.State) ([]AppOnSite, error) {
	var all []AppOnSite
	err := s.eachRecord(ctx, nil, true, func(r *record) error {
		if i, found := r.details.apps.find(app); found {
			if a := r.details.apps[i].status(); len(states) == 0 || slices.Contains(states, a.State) {
				all = append(all, AppOnSite{r.site.Name, a})
			}
		}
		return nil
	})
	return all, err
}

// summarize brings a site's status to what its apps and its desired state say. accepted, when not 0, is the generation that the site
// says it has.
func (t *tx) summarize(ctx context.Context, d *draft, apps []wire.AppStatus, accepted int64) error {
	want, queued := t.vectors[d.desired.vector]
	if !queued {
		var err error
		if want, err = t.db.vector(ctx, t, d.desired.vector); err != nil {
			return err
		}
	}
	st := &d.site.Status
	if accepted != 0 {
		st.Generation = accepted
	}
	// It has something newer from before this hub was restored from a backup. What was released since is for it all the same, even if the apps are
	// those that the backup knows: it needs a number that the site does not have. Numbers follow the time.
	if st.Generation > d.desired.generation && d.desired.issued > st.Generation {
		d.desired.generation = d.desired.issued
	}
	release, generation := d.desired.release, d.desired.generation
	st.Desired, st.DesiredGeneration = release, generation
	before := st.Apps
	settled := SummarizeApps(st, apps) && has(apps, want) // a first report may be of some of them alone
	noteWaits(st, before, apps, t.now)
	if release != "" && st.Generation == generation && settled {
		st.Current = release
	}
	return nil
}

// SummarizeApps sets a status's counts and message, and reports whether every app runs its wanted bundle.
func SummarizeApps(st *api.SiteStatus, apps []wire.AppStatus) (settled bool) {
	st.Apps = api.AppCounts{Total: len(apps)}
	st.Message = ""
	settled = true
	worst, warning := -1, ""
	for _, a := range apps {
		text := a.Warning()
		if text != "" {
			st.Apps.Warned++
			warning = cmp.Or(warning, a.Name+": warning: "+text)
			a = a.WithoutWarning()
		}
		if a.Kept() { // no part of any release
			st.Apps.Total--
			continue
		}
		// A guard keeps objects that the app no longer has: it works, and stays so until somebody changes the guard.
		works := a.State == wire.StateHealthy || a.State == wire.StateHeld && a.Bundle == a.Wanted
		switch {
		case works:
			st.Apps.Ready++
		case a.State == wire.StateRolledBack:
			st.Apps.Failed++
			st.Apps.RolledBack++
		case a.State == wire.StateDegraded || a.State == wire.StateFailed:
			st.Apps.Failed++
		default:
			st.Apps.Pending++
		}
		settled = settled && a.Bundle == a.Wanted && (works || a.State == wire.StateDegraded)
		if a.Text == "" || a.State == wire.StateHealthy {
			continue
		}
		// A removal with a stuck object explains the removals that wait for it.
		if n := slices.Index(wire.States(), a.State); n > worst || n == worst && a.Wanted == "" && text != "" {
			worst = n
			st.Message = a.Name + ": " + a.Text
		}
	}
	st.Message = cmp.Or(st.Message, st.StorageProblem(), st.BackupLink(), warning)
	return settled
}

// has tells whether a site has all the bundles of a vector.
func has(apps []wire.AppStatus, want []vectorApp) bool {
	for _, a := range apps { // both lists are in the order of names
		if len(want) > 0 && want[0].Name == a.Name && want[0].Bundle == a.Bundle {
			want = want[1:]
		}
	}
	return len(want) == 0
}

// mostVectors bounds how many vectors are remembered: there are as many as there are sets of variants in use.
const mostVectors = 1000

// rowReader is the database, or a transaction.
type rowReader interface {
	row(ctx context.Context, query string, args ...any) scanner
}

// vector returns the apps of a vector, which nobody changes.
func (d *database) vector(ctx context.Context, from rowReader, digest string) ([]vectorApp, error) {
	if len(digest) == 0 {
		return nil, nil
	}
	if known, ok := d.vectors.Get(digest); ok {
		return known.([]vectorApp), nil
	}
	var text string
	if err := from.row(ctx, `SELECT apps FROM vectors WHERE digest = ?`, []byte(digest)).Scan(&text); err != nil {
		return nil, fmt.Errorf("look up a vector: %w", err)
	}
	var apps []vectorApp
	if err := json.Unmarshal([]byte(text), &apps); err != nil {
		return nil, fmt.Errorf("a vector is damaged: %w", err)
	}
	d.vectors.Add(digest, apps)
	return apps, nil
}

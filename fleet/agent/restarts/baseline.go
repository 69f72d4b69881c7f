package restarts

import (
	"context"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	psa "k8s.io/pod-security-admission/api"

	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/preflight"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	keyBaseline                  = "restarts/before/"
	format      versioned.Format = 1
	// Of an app with more objects than this, a baseline keeps only those that pods refer to.
	maxDeclared = 1000
)

// baseline is the site as it was before the change of one app.
type baseline struct {
	At       time.Time                   `json:"at"`                 // equal for apps that were activated together
	Troubles []string                    `json:"troubles,omitempty"` // IDs
	Versions map[preflight.Object]string `json:"versions,omitempty"`
	Declared []preflight.Object          `json:"declared,omitempty"`
	// Team owns the app, unless it is empty. Grants are those of Monitor.grants.
	Team   string   `json:"team,omitempty"`
	Grants []string `json:"grants,omitempty"`
}

// noteBaseline takes a nil report for a site that could not be scanned.
func (m *Monitor) noteBaseline(ctx context.Context, app string, at time.Time, report *preflight.Report) error {
	earlier, err := records.ReadProbation(ctx, m.cfg.KV, app)
	if err != nil {
		return err
	}
	if earlier != nil && !earlier.Passed && (earlier.Failure == "" || earlier.Tentative) {
		return m.extendBaseline(ctx, app) // or a second push would make the first one's trouble an old one
	}
	if report == nil {
		return m.writeBaseline(ctx, app, nil)
	}
	b := &baseline{At: at, Troubles: slices.Clone(report.Undecided), Versions: map[preflight.Object]string{}}
	for _, t := range report.Troubles {
		b.Troubles = append(b.Troubles, t.ID)
	}
	for o, stamp := range report.Stamps {
		b.Versions[o] = stamp.Version
	}
	b.Declared, b.Team, err = m.declared(ctx, app)
	if err != nil {
		return err
	}
	if len(b.Declared) > maxDeclared {
		b.Declared = slices.DeleteFunc(b.Declared, func(o preflight.Object) bool { return b.Versions[o] == "" })
	}
	b.Grants = m.grants(app, b.Team)
	return m.writeBaseline(ctx, app, b)
}

// extendBaseline adds what a change that has not passed yet has brought, because the next one may take that away.
func (m *Monitor) extendBaseline(ctx context.Context, app string) error {
	b, err := m.readBaseline(ctx, app)
	if err != nil || b == nil {
		return err
	}
	declared, _, err := m.declared(ctx, app)
	if err != nil {
		return err
	}
	if len(declared) <= maxDeclared {
		b.Declared = union(b.Declared, declared)
	}
	b.Grants = union(b.Grants, m.grants(app, b.Team))
	return m.writeBaseline(ctx, app, b)
}

func union[T ~string](a, b []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// writeBaseline deletes the record if b is nil.
func (m *Monitor) writeBaseline(ctx context.Context, app string, b *baseline) error {
	if err := records.Fence(ctx, m.cfg.KV, app, m.cfg.Epoch); err != nil {
		return err
	}
	if b == nil {
		return m.cfg.KV.Delete(ctx, keyBaseline+app)
	}
	data, err := format.Marshal(b)
	if err != nil {
		return err
	}
	if len(data) > records.PieceBytes {
		m.cfg.Log.Warn("site has too many objects to check a release for pods that could not start again", "app", app)
		return m.cfg.KV.Delete(ctx, keyBaseline+app)
	}
	_, err = m.cfg.KV.Put(ctx, keyBaseline+app, data, -1)
	return err
}

// readBaseline returns nil if there is none that this version can read.
func (m *Monitor) readBaseline(ctx context.Context, app string) (*baseline, error) {
	return read[baseline](ctx, m.cfg.KV, keyBaseline+app)
}

func read[T any](ctx context.Context, kv records.KV, key string) (*T, error) {
	data, _, err := kv.Get(ctx, key)
	record := new(T)
	if err != nil || data == nil || format.Check(key, data) != nil || wire.Unmarshal(data, record) != nil {
		return nil, err
	}
	return record, nil
}

// dropBaselines deletes the records of changes that are no longer judged.
func (m *Monitor) dropBaselines(ctx context.Context) error {
	keys, err := m.cfg.KV.List(ctx, keyBaseline)
	if err != nil {
		return err
	}
	for _, key := range keys {
		app := strings.TrimPrefix(key, keyBaseline)
		judged, err := records.ReadProbation(ctx, m.cfg.KV, app)
		if err != nil {
			return err
		}
		b, err := m.readBaseline(ctx, app)
		if err == nil && judged == nil && (b == nil || time.Since(b.At) > time.Hour) { // a baseline precedes its probation
			err = m.writeBaseline(ctx, app, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// declared lists the objects of an app that a pod could miss. A Namespace stands for its Pod Security level.
func (m *Monitor) declared(ctx context.Context, app string) (objects []preflight.Object, team string, err error) {
	inventory, _, err := records.ReadInventory(ctx, m.cfg.KV, app)
	if err != nil {
		return nil, "", err
	}
	for _, r := range inventory.Objects {
		if preflight.Missed(r.Kind) && !slices.Contains(inventory.Terminating, r) {
			objects = append(objects, preflight.ObjectOf(r.Kind, r.Namespace, r.Name))
		}
	}
	b := m.bundle(app)
	if n := b.Namespace; n != nil && n.Labels[psa.EnforceLevelLabel] != "" {
		objects = append(objects, preflight.ObjectOf("Namespace", "", n.Name))
	}
	for _, manifest := range b.Objects {
		if o := (unstructured.Unstructured{Object: manifest}); o.GetKind() == "Namespace" && o.GetLabels()[psa.EnforceLevelLabel] != "" {
			objects = append(objects, preflight.ObjectOf("Namespace", "", o.GetName()))
		}
	}
	return objects, inventory.Team, nil
}

// bundle returns an empty bundle for an app that is absent. An unreadable one is reported by the app's own status.
func (m *Monitor) bundle(app string) *wire.Bundle {
	if a, active := depot.ByName(m.cfg.Releases.Current())[app]; active {
		b, err := m.cfg.Releases.Bundle(a.Bundle)
		if err == nil {
			return b
		}
	}
	return &wire.Bundle{}
}

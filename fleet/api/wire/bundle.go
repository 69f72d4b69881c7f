package wire

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// MaxBundleObjects is a limit of bundles, as MaxBundle is: what the hub makes stays below, and a site refuses what does not.
const MaxBundleObjects = 20_000

// Bundle is one app as one variant of it was rendered: what sites with equal inputs share. Its bytes are canonical JSON
// (sorted keys, no spaces, one newline at the end), so that equal content has an equal digest.
type Bundle struct {
	Kind      string   `json:"kind"` // always "Bundle"
	App       string   `json:"app"`
	DependsOn []string `json:"dependsOn,omitempty"` // apps of the same site that must be healthy first
	Guards    Guards   `json:"guards,omitzero"`
	// Progress says how long the app may take, and what happens then.
	Progress Progress `json:"progress,omitzero"`
	// Health says when the app is healthy beyond what the states of its objects tell.
	Health []HealthRule `json:"health,omitempty"`
	// Objects are Kubernetes objects in the order in which they are applied; names of variables are still in them.
	Objects   []map[string]any    `json:"objects"`
	Variables map[string]Variable `json:"variables,omitempty"`

	// Requires is the lowest capability level of a site that applies the bundle correctly.
	Requires int `json:"requires,omitempty"`
	// Namespace, if set, is created before the objects.
	Namespace *Namespace `json:"namespace,omitempty"`
	// Hooks are in the order in which they run: by weight, then as Helm sorts them.
	Hooks []Hook `json:"hooks,omitempty"`
	// Chart, if set, is rendered by the site, in place of Objects and Hooks.
	Chart *Chart `json:"chart,omitempty"`
	// KeepPods leaves pods running when a release changes a ConfigMap or Secret that they read.
	KeepPods bool `json:"keepPods,omitempty"`
	// Images are those that the hub serves for this app, and those that app.yaml lists, sorted by reference.
	Images []Image `json:"images,omitempty"`
	// Team, if set, owns the app. The site does everything for the app with that team's rights.
	Team string `json:"team,omitempty"`
}

// Progress is how a site judges a release of an app.
type Progress struct {
	// Deadline is how long the app may take to become healthy after it was applied; nanoseconds, 0 means 5 minutes.
	Deadline time.Duration `json:"deadline,omitempty"`
	// Hold keeps a release that fails where it is, in place of going back to the last good one.
	Hold bool `json:"hold,omitempty"`
	// IgnoreVerdict is for planned downtime: a release that changes the app does not fail by stopping the trade.
	IgnoreVerdict bool `json:"ignoreVerdict,omitempty"`
}

// PullMost is how long images may take to come, which no Deadline counts: 100 MB by a line of 120 kbit/s.
const PullMost = 2 * time.Hour

// HealthRule is one condition of an app's health. Exactly one of CEL, HTTP, Job and Metrics is set; without rules the states of the objects decide.
type HealthRule struct {
	Name    string        `json:"name"`
	Timeout time.Duration `json:"timeout,omitempty"` // nanoseconds; how long it may take to become true after a change; 0 means 5 minutes
	CEL     *CELRule      `json:"cel,omitempty"`
	HTTP    *HTTPRule     `json:"http,omitempty"`
	Job     *JobRule      `json:"job,omitempty"`
	Metrics *MetricRule   `json:"metrics,omitempty"`
}

// CELRule looks at one object of the site with expressions over the variable "object".
type CELRule struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Namespace  string `json:"namespace,omitempty"`
	Name       string `json:"name"`
	Healthy    string `json:"healthy"`          // true when all is well
	Failed     string `json:"failed,omitempty"` // true when waiting longer is of no use
}

// HTTPRule asks a Service of the app, from inside the site.
type HTTPRule struct {
	Namespace string `json:"namespace"`
	Service   string `json:"service"`
	Port      int    `json:"port"`
	Path      string `json:"path"`
	Status    int    `json:"status,omitempty"` // 0 means any of 200-299
}

// JobRule names a Job among the app's objects that must have completed.
type JobRule struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
}

// Encode returns the bytes of b and their digest.
func (b Bundle) Encode() ([]byte, Digest, error) {
	b.Kind = "Bundle"
	b.Variables = b.withUpgradeVariable()
	if b.Objects == nil {
		b.Objects = []map[string]any{}
	}
	data, err := Canonical(b)
	if err != nil {
		return nil, "", fmt.Errorf("write the bundle of %s: %w", b.App, err)
	}
	return data, DigestOf(data), nil
}

// DecodeBundle reads a bundle from outside: bounded, and of sense. Numbers in objects are json.Number.
func DecodeBundle(data []byte) (*Bundle, error) {
	if len(data) > MaxBundle {
		return nil, fmt.Errorf("read bundle: %d bytes are more than %d", len(data), MaxBundle)
	}
	var b Bundle
	err := Unmarshal(data, &b)
	if err == nil {
		err = b.check()
	}
	if err != nil { // a bundle of a higher level need not make sense to this binary, and the level is then the cause
		return nil, fmt.Errorf("read bundle: %w", cmp.Or(b.Supported(), err))
	}
	if b.Requires > 0 {
		delete(b.Variables, upgradeVariable)
	}
	return &b, nil
}

func (b *Bundle) check() error {
	if b.Kind != "Bundle" || !ValidName(b.App) {
		return fmt.Errorf("kind %q, app %q is no bundle", clip(b.Kind), clip(b.App))
	}
	if b.Team != "" && !ValidName(b.Team) {
		return fmt.Errorf("%q is not the name of a team", clip(b.Team))
	}
	if len(b.Objects) > MaxBundleObjects {
		return fmt.Errorf("%d objects are more than %d", len(b.Objects), MaxBundleObjects)
	}
	for i, o := range b.Objects {
		metadata, _ := o["metadata"].(map[string]any)
		if text(o["apiVersion"]) == "" || text(o["kind"]) == "" || text(metadata["name"]) == "" {
			return fmt.Errorf("object %d lacks apiVersion, kind or name", i+1)
		}
	}
	for _, on := range b.DependsOn {
		if !ValidName(on) || on == b.App {
			return fmt.Errorf("app %s cannot depend on %q", b.App, clip(on))
		}
	}
	for name, v := range b.Variables {
		if !ValidVariable(name) || !slices.Contains([]string{TypeString, TypeInt, TypeBool}, v.Type) {
			return fmt.Errorf("variable %q of type %q makes no sense", clip(name), clip(v.Type))
		}
	}
	for _, h := range b.Health {
		set := 0
		for _, is := range []bool{h.CEL != nil, h.HTTP != nil, h.Job != nil, h.Metrics != nil} {
			if is {
				set++
			}
		}
		if h.Name == "" || set != 1 {
			return fmt.Errorf("health rule %q needs a name and one of cel, http, job, metrics", clip(h.Name))
		}
		if err := h.Metrics.check(); err != nil {
			return fmt.Errorf("health rule %q: %w", clip(h.Name), err)
		}
	}
	return cmp.Or(b.checkImages(), b.checkLifecycle())
}

func text(v any) string { s, _ := v.(string); return s }

package check

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Commit is a commit while it is rendered. Stage says when each part is there.
type Commit struct {
	// Fleet.Owner is set if a team has pushed the commit. Fleet then has only that team's apps.
	Fleet *repo.Fleet
	Sites []*Site // by name
	// FirstSite stands for the first site of a fleet that has none yet. It has no name and no labels.
	FirstSite *Site
	Variants  []*Variant // in the order of the apps
	// Incomplete means that some variant could not be built, so objects that others refer to may be missing.
	Incomplete bool
	// Platform returns the platform's released variants, which takes time. It is nil unless a team has pushed the commit.
	Platform func() []*Variant
	// KubernetesOf maps the known versions of atoll to their Kubernetes.
	KubernetesOf map[string]skew.Minor
	// NewlyOutside is render.Renderer.NewlyOutside, and may be nil.
	NewlyOutside func(app, site string, labels map[string]string) bool
	Step         *Step
	Reporter     Reporter

	shortfalls []shortfallAt // that warnOfCapacity has found
}

// Site is a site that the hub knows or the repository declares.
type Site struct {
	Name string
	File string // for findings
	Line int
	// Declared means that the repository has a file for the site.
	Declared bool
	// Authored means that the commit's author can correct that file. Only then may a mistake in the site's own values
	// refuse the commit.
	Authored   bool
	Labels     map[string]string
	Cohorts    []string
	TimeZone   string
	Adopted    bool // a cluster that atoll does not run
	Capability int  // that of this binary if unknown
	Nodes      int  // 0 if unknown
	NodeSizes  []NodeSize
	Apps       []SiteApp
	Lineup     string // equal for sites with the same variants
}

// NodeSize is what the pods of a node may request together.
type NodeSize struct {
	MilliCPU, MemoryBytes int64
	Taints                string // as "key=value:effect,key:effect"
}

// SiteApp is an app at a site. It is small, because there is one for every site and app.
type SiteApp struct {
	Variant *Variant
	Values  manifest.Values // that the site gives
	Unfit   bool            // the site cannot run the variant, and keeps what it has
}

// Variant is an app, built with some of its overlays.
type Variant struct {
	App     *repo.App
	Objects []*Object
	Hooks   []*Object
	// WithSamples completes a site's values with a default or a sample for each other variable of the app.
	WithSamples func(manifest.Values) manifest.Values
}

// Object is a Kubernetes object, with its variables still open.
type Object struct {
	Data wire.Manifest
	File string
	// Allowed means that allow.schema in app.yaml names the object. It is set for Variant.Objects only.
	Allowed bool
	// Unchecked means that the renderer has left the object's schema to the sites.
	Unchecked bool
	// Locate returns a finding with the file and line in which a path of the object was written.
	Locate func(at []string, text, try string) repo.Finding
	// RefuseIfNew refuses a commit that adds the object or changes one of the parts, and warns the author of any other.
	// Without parts the whole object counts, which suits no workload. It is for the stages before Plan.
	RefuseIfNew func(f repo.Finding, parts ...[]string)
}

// sitesOrFirst lets a check find mistakes before the first site has enrolled.
func (c *Commit) sitesOrFirst() []*Site {
	if len(c.Sites) == 0 {
		return []*Site{c.FirstSite}
	}
	return c.Sites
}

// platformObjects returns the platform's objects of one kind, while a team's commit is checked.
func (c *Commit) platformObjects(group, kind string) (all []*Object) {
	for _, v := range slices.Concat(c.Variants, c.Platform()) {
		for _, o := range v.all() {
			if v.App.Team == nil && o.is(group, kind) {
				all = append(all, o)
			}
		}
	}
	return all
}

// allValues returns a value for each variable of the app.
func (a SiteApp) allValues() manifest.Values { return a.Variant.WithSamples(a.Values) }

func (v *Variant) all() []*Object { return slices.Concat(v.Objects, v.Hooks) }

func (o *Object) id() manifest.ID               { return manifest.IDOf(o.Data) }
func (o *Object) kind() string                  { return manifest.Kind(o.Data) }
func (o *Object) is(group, kind string) bool    { return manifest.Is(o.Data, group, kind) }
func (o *Object) metadata() wire.Manifest       { return manifest.Metadata(o.Data) }
func (o *Object) annotation(name string) string { return manifest.Annotation(o.Data, name) }

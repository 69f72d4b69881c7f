// Package fields is the table of what an import does with each setting of Flux, Argo CD, Rancher Fleet and K3s.
//
// The table fails closed: a setting that it lacks is a task for the user. docs/reference/import.md is generated from it,
// and a test holds it against the fields of the tools' own types.
package fields

import (
	"strings"
	"sync"
)

// Treatment is what an import does with a setting.
type Treatment int

// The treatments. The zero value is that of a setting which the table lacks.
const (
	Task      Treatment = iota // the user has to decide
	Converted                  // a reader translates it, or leaves a task
	NoEffect                   // it changes no object, and sites behave alike
	Noted                      // it changes no object, but the report says how sites behave differently
)

// Entry gives some settings one treatment.
type Entry struct {
	Treatment Treatment
	// Fields is a list with spaces. A path leaves out the indexes of lists, `a.*` stands for all below a, and `a=b` for one value.
	Fields string
	Why    string
}

// Section is a type of a tool, or another group of settings.
type Section string

// Table lists the entries of one section.
type Table struct {
	Section Section
	Entries []Entry
}

// All returns the whole table.
func All() []Table {
	return append(append(append(fluxTables(), argoTables()...), rancherTables()...), markTables()...)
}

type key struct {
	section Section
	path    string
}

// index has a nil entry for each path that only leads to fields.
var index = sync.OnceValue(func() map[key]*Entry {
	all := map[key]*Entry{}
	for _, table := range All() {
		for _, entry := range table.Entries {
			for field := range strings.FieldsSeq(entry.Fields) {
				all[key{table.Section, strings.TrimSuffix(field, ".*")}] = &entry
				path, _, _ := strings.Cut(field, "=")
				for i, c := range path + "." {
					if above := (key{table.Section, path[:i]}); c == '.' && all[above] == nil && path[i:] != ".*" {
						all[above] = nil
					}
				}
			}
		}
	}
	return all
})

// Find returns the entry of a path or of `path=value`. The entry is nil for a known path that has entries only below it, or
// only for some values.
func (s Section) Find(path string) (entry *Entry, known bool) {
	entry, known = index()[key{s, path}]
	return entry, known
}

// Reasons that several tools share.
const (
	noPolling   = "the hub sends each release at once, and sites repair drift within seconds"
	sitesApply  = "sites wait for health, retry and roll back by themselves, with server-side apply and without a Helm release"
	onlyAccess  = "it only says how the old tool reaches the source"
	onlyNames   = "it only names or describes something"
	paused      = "the clusters may run something older than the files"
	force       = "sites create a changed Job again, and another object only if it is annotated `fleet.atoll.dev/force: enabled`"
	rights      = "sites apply the app with all rights, unless it is a team's"
	health      = "sites wait until the objects are ready, and for the app's `health` rules"
	checks      = "a push checks values and objects, except those under `allow.schema`"
	drift       = "sites repair the fields that the manifests set, and leave the others to their controllers"
	guards      = "`guards` decide what a site deletes"
	waves       = "`strategy.waves` decide when a site gets a release"
	labelsOnly  = "sites give a namespace only labels"
	unsigned    = "fleet.lock pins digests, and no signature is checked"
	ownVersions = "the hub renders with its own Helm and kustomize, for `kubernetes` of fleet.yaml"

	// Renovate and Credentials are also said of whole objects.
	Renovate    = "Renovate updates images and charts (docs/fleet/renovate.md)"
	Credentials = "the source needs credentials, for `atoll fleet lock` and at the hub (docs/fleet/remote-sources.md)"
)

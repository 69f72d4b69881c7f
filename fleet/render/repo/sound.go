package repo

import (
	"slices"
	"strings"
)

// One mistake is to hide no other, and not to be told again by all that follows from it.

// knowsApps tells whether every app.yaml could be read far enough to have a name.
func (l *loader) knowsApps() bool { return len(l.fleet.Apps) == len(l.appFiles) }

// knowsVariables tells whether no declaration of a variable can have been lost to a finding.
func (l *loader) knowsVariables() bool {
	return l.knowsApps() && !slices.ContainsFunc(l.fleet.Apps, func(a *App) bool {
		return slices.ContainsFunc(l.findings, func(f Finding) bool {
			return f.File == a.File && (len(a.Variables) == 0 || strings.HasPrefix(f.Key, "variables"))
		})
	})
}

// sound returns the fleet without the apps and sites that findings touch; nil when one touches what all manifests are read with.
func (l *loader) sound() *Fleet {
	broken := map[string]bool{}
	for _, f := range l.findings {
		if (f.File == FleetFile || f.File == l.layout.fleetFile) && slices.Contains([]string{"", "kubernetes", "namespace"}, f.Key) {
			return nil
		}
		broken[f.File] = true
	}
	f := l.fleet
	// Sites take values from the groups of fleet.yaml, and from the files of secrets.
	valuesLost := broken[l.layout.fleetFile] || slices.ContainsFunc(l.findings, func(f Finding) bool { return NamesSecretFile(f.File) })
	f.Sites = slices.DeleteFunc(f.Sites, func(s *Site) bool { return broken[s.File] || valuesLost })
	f.Apps = slices.DeleteFunc(f.Apps, func(a *App) bool { // its own app.yaml, or one that is nested in it
		return slices.ContainsFunc(l.appFiles, func(file string) bool { return broken[file] && (a.Dir == "." || strings.HasPrefix(file, a.Dir+"/")) })
	})
	f.Partial = len(f.Apps) < len(l.appFiles)
	if l.team != nil { // its apps may depend on the platform's
		return f
	}
	for _, a := range f.Apps {
		a.DependsOn = slices.DeleteFunc(a.DependsOn, func(on string) bool {
			return !slices.ContainsFunc(f.Apps, func(other *App) bool { return other.Name == on })
		})
	}
	return f
}

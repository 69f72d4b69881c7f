package preload

import (
	"maps"
	"slices"
)

// ArchivesOf returns the archives from which an image of that name was loaded. It may be called while the loader runs.
func (l *Loader) ArchivesOf(name string) []string {
	known := l.readRecords()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(known)), func(file string) bool {
		return !slices.Contains(known[file].Images, name)
	})
}

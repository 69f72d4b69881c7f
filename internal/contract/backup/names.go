package backup

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Parts of the objects' names, which are all that a destination can read.
const (
	ManifestPrefix = "backup-"
	PackPrefix     = "pack-"
	TimeInName     = "20060102T150405Z"
)

var (
	backupForm = regexp.MustCompile(`^([0-9]{1,12})-[0-9]{8}T[0-9]{6}Z$`)
	packForm   = regexp.MustCompile(`^([0-9]{1,12})-[0-9a-f]{8}$`)
)

// Number returns the number in a backup's name, or 0 if the name is malformed.
func Number(name string) int64 { return numberOf(backupForm, name) }

// PackNumber is Number for a pack.
func PackNumber(name string) int64 { return numberOf(packForm, name) }

func numberOf(form *regexp.Regexp, name string) int64 {
	match := form.FindStringSubmatch(name)
	if match == nil {
		return 0
	}
	n, _ := strconv.ParseInt(match[1], 10, 64) // twelve digits fit
	return n
}

// Names picks the backups out of a listing, oldest first.
func Names(objects map[string]int64) []string {
	var names []string
	for object := range objects {
		if name, ok := strings.CutPrefix(object, ManifestPrefix); ok && Number(name) > 0 {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(Number(a), Number(b)), cmp.Compare(a, b))
	})
	return names
}

// TimeOf returns the time in a backup's name, or the zero time.
func TimeOf(name string) time.Time {
	_, text, _ := strings.Cut(name, "-")
	at, _ := time.Parse(TimeInName, text)
	return at
}

// Summary is what can be known of a repository without its key.
type Summary struct {
	ID        string    `json:"id"`
	Backups   int       `json:"backups"`
	Oldest    time.Time `json:"oldest,omitzero"`
	Newest    time.Time `json:"newest,omitzero"`
	SizeBytes int64     `json:"sizeBytes"`
}

// Summarize describes the repositories in a listing of a whole destination. The most recently written comes last.
func Summarize(objects []Object) []Summary {
	repositories := map[string]map[string]int64{}
	for _, o := range objects {
		id, name, _ := strings.Cut(o.Name, "/")
		if repositories[id] == nil {
			repositories[id] = map[string]int64{}
		}
		repositories[id][name] = o.SizeBytes
	}
	summaries := []Summary{}
	for id, sizes := range repositories {
		s := Summary{ID: id}
		for _, size := range sizes {
			s.SizeBytes += size
		}
		if names := Names(sizes); len(names) > 0 {
			s.Backups, s.Oldest, s.Newest = len(names), TimeOf(names[0]), TimeOf(names[len(names)-1])
		}
		summaries = append(summaries, s)
	}
	slices.SortFunc(summaries, func(a, b Summary) int { return cmp.Or(a.Newest.Compare(b.Newest), cmp.Compare(a.ID, b.ID)) })
	return summaries
}

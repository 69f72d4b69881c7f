package sites

import (
	"cmp"
	"slices"
)

// Most changes come from this process's own edits, whose outcome it holds in memory. The functions in this file spare
// reading those back, whenever the version counter shows that nothing else has been written.

// publish hands the feed the records of a transaction that took the counter from one version to another. It returns
// false if the feed has to read the database: the records are not all that happened, or a read is under way.
func (f *feed) publish(from, to int64, records []*record) bool {
	var events []Event
	for _, r := range records {
		if r.version > from {
			events = append(events, Event{Version: r.version, Site: r.site})
		}
	}
	if int64(len(events)) != to-from {
		return false
	}
	select {
	case f.reading <- struct{}{}:
		defer f.unlockReading()
	default:
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.seen != from {
		return false
	}
	slices.SortFunc(events, func(a, b Event) int { return cmp.Compare(a.Version, b.Version) })
	f.apply(events)
	return true
}

// recordsAt returns the records of those of the named sites that exist, if the feed is at exactly that version.
func (f *feed) recordsAt(version int64, names []string) (found []*record, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.seen != version {
		return nil, false
	}
	found = make([]*record, 0, len(names))
	for _, name := range names {
		if f.known[name] == nil {
			continue
		}
		r := f.db.records.newest(name)
		if r == nil {
			return nil, false
		}
		found = append(found, r)
	}
	return found, true
}

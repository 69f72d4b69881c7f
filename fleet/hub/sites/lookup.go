package sites

import (
	"context"
	"slices"
	"sync"
)

// On PostgreSQL every request of a site has to ask whether the site's cached record is current. The round trip costs
// both ends more than the answer, so the requests that arrive during one query share the next.

// lookup is one query for several sites.
type lookup struct {
	names []string
	done  chan struct{}
	found []*record
	err   error
}

type lookups struct {
	turn chan struct{} // held during a query

	mu   sync.Mutex
	next *lookup // has not begun, so it sees whatever was committed before a caller joins it
}

func (all *lookups) join(name string) *lookup {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.next == nil {
		all.next = &lookup{done: make(chan struct{})}
	}
	all.next.names = append(all.next.names, name)
	return all.next
}

// begin reports whether l has yet to run, and lets nobody else join it.
func (all *lookups) begin(l *lookup) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.next != l {
		return false
	}
	all.next = nil
	return true
}

// lookUp is currentWithDetails for one site, in a shared query.
func (d *database) lookUp(ctx context.Context, name string) ([]*record, error) {
	l := d.lookups.join(name)
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-l.done:
	case d.lookups.turn <- struct{}{}:
		if d.lookups.begin(l) {
			limited, cancel := context.WithTimeout(ctx, transactionWithin)
			l.found, l.err = d.currentWithDetails(limited, l.names)
			cancel()
			close(l.done)
		}
		<-d.lookups.turn
	}
	if l.err != nil { // perhaps only for another site's row, or another caller's context
		return d.currentWithDetails(ctx, []string{name})
	}
	if i := slices.IndexFunc(l.found, func(r *record) bool { return r.site.Name == name }); i >= 0 {
		return l.found[i : i+1], nil
	}
	return nil, nil
}

// currentWithDetails reads and caches the records of those of the named sites that exist.
func (d *database) currentWithDetails(ctx context.Context, names []string) ([]*record, error) {
	found, err := d.current(ctx, d, names)
	if err == nil {
		err = d.addDetails(ctx, d, found)
	}
	if err != nil {
		return nil, err
	}
	for _, r := range found {
		d.records.put(r)
	}
	return found, nil
}

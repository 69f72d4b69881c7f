package dashboard

import (
	"cmp"
	"encoding/json"
	"slices"
)

// Column is one fact of all sites: values that are the same for many stand once.
type Column struct {
	Values []string `json:"values"`
	Of     []int    `json:"of"` // index into Values for each site; -1 is none
}

type columnMaker struct {
	col   Column
	index map[string]int
	rows  int
}

func newColumn(rows int) *columnMaker {
	return &columnMaker{col: Column{Values: []string{}, Of: make([]int, 0, rows)}, index: map[string]int{}, rows: rows}
}

// add appends a row; the empty value is none.
func (c *columnMaker) add(value string) {
	if value == "" {
		c.col.Of = append(c.col.Of, -1)
		return
	}
	c.addAt(len(c.col.Of), value)
}

// addAt sets the value of one row; the rows before it that have none get none. The value may be empty, because
// selectors tell an empty label from a missing one.
func (c *columnMaker) addAt(row int, value string) {
	for len(c.col.Of) < row {
		c.col.Of = append(c.col.Of, -1)
	}
	i, ok := c.index[value]
	if !ok {
		i = len(c.col.Values)
		c.index[value] = i
		c.col.Values = append(c.col.Values, value)
	}
	c.col.Of = append(c.col.Of, i)
}

func (c *columnMaker) done() Column {
	for len(c.col.Of) < c.rows {
		c.col.Of = append(c.col.Of, -1)
	}
	return c.col
}

// Columns is the whole fleet as a browser fetches it once.
type Columns struct {
	Epoch   string            `json:"epoch"`
	Seq     int64             `json:"seq"`
	Names   []string          `json:"names"`
	Health  []int             `json:"health"`
	Desired Column            `json:"desired"`
	Current Column            `json:"current"`
	Cause   Column            `json:"cause"`
	Since   []int64           `json:"since"` // of the phase, in seconds
	Flags   []int             `json:"flags"`
	Labels  map[string]Column `json:"labels"`
	// ShopNames are by row, for the sites that have one.
	ShopNames map[int]string `json:"shopNames,omitempty"`
}

// Flags of a row.
const (
	flagReached = 1 << iota
	flagPinned
	flagSuspended
	flagRolledBack
)

func (s *Site) flags() (n int) {
	for _, f := range []struct {
		on  bool
		bit int
	}{{s.Phase == phaseConnected, flagReached}, {s.Pinned, flagPinned}, {s.Suspended, flagSuspended}, {s.RolledBack, flagRolledBack}} {
		if f.on {
			n |= f.bit
		}
	}
	return n
}

// Row is one site as a browser is sent it after a change: in the order of its fields, as a list.
type Row struct {
	Name    string
	Health  int
	Desired string
	Current string
	Cause   string
	Since   int64
	Flags   int
	Labels  map[string]string
	// ShopName is left out of the list when empty.
	ShopName string
}

func (r *row) show() Row {
	s := &r.site
	return Row{s.Name, int(r.health), s.Desired, s.Current, r.cause, s.Since.Unix(), s.flags(), s.Labels, s.ShopName}
}

// MarshalJSON implements json.Marshaler.
func (r Row) MarshalJSON() ([]byte, error) {
	fields := []any{r.Name, r.Health, r.Desired, r.Current, r.Cause, r.Since, r.Flags, r.Labels}
	if r.ShopName != "" {
		fields = append(fields, r.ShopName)
	}
	return json.Marshal(fields)
}

// Columns returns the whole fleet as a viewer may see it.
func (f *Fleet) Columns(v *Viewer) Columns {
	f.mu.Lock()
	defer f.mu.Unlock()
	names := f.names()
	out := Columns{Epoch: f.epoch, Seq: f.seq, Names: make([]string, 0, len(names)), Labels: map[string]Column{}, Health: []int{}, Since: []int64{}, Flags: []int{}, ShopNames: map[int]string{}}
	desired, current, cause := newColumn(len(names)), newColumn(len(names)), newColumn(len(names))
	labels := map[string]*columnMaker{}
	for _, name := range names {
		r := f.rows[name]
		if !v.sees(r.site.Labels) {
			continue
		}
		at := len(out.Names)
		shown := r.show()
		out.Names = append(out.Names, name)
		out.Health = append(out.Health, shown.Health)
		out.Since = append(out.Since, shown.Since)
		out.Flags = append(out.Flags, shown.Flags)
		if shown.ShopName != "" {
			out.ShopNames[at] = shown.ShopName
		}
		desired.add(shown.Desired)
		current.add(shown.Current)
		cause.add(shown.Cause)
		for k, value := range shown.Labels {
			if labels[k] == nil {
				labels[k] = newColumn(len(names))
			}
			labels[k].addAt(at, value)
		}
	}
	for k, c := range labels {
		c.rows = len(out.Names)
		out.Labels[k] = c.done()
	}
	out.Desired, out.Current, out.Cause = desired.col, current.col, cause.col
	return out
}

// Delta is what changed after a number.
type Delta struct {
	Epoch string   `json:"epoch"`
	Seq   int64    `json:"seq"`
	Sites []Row    `json:"sites,omitempty"`
	Gone  []string `json:"gone,omitempty"`
	// Again tells that too much was missed: fetch everything.
	Again bool `json:"again,omitempty"`
}

// Since returns what a viewer who has seen everything up to a number must be told, and whether the board is part of it.
func (f *Fleet) Since(v *Viewer, epoch string, seq int64) (d Delta, board bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	d.Epoch, d.Seq = f.epoch, f.seq
	if epoch != f.epoch || seq < f.forgot || seq > f.seq {
		d.Again = true
		return d, true
	}
	for _, r := range f.rows {
		if r.seq <= seq {
			continue
		}
		if v.sees(r.site.Labels) {
			d.Sites = append(d.Sites, r.show())
		}
	}
	slices.SortFunc(d.Sites, func(a, b Row) int { return cmp.Compare(a.Name, b.Name) })
	for _, g := range f.gone {
		now := f.rows[g.name]
		if g.seq > seq && v.sees(g.labels) && (now == nil || !v.sees(now.site.Labels)) {
			d.Gone = append(d.Gone, g.name)
		}
	}
	return d, f.board > seq || len(d.Sites) > 0 || len(d.Gone) > 0
}

package activator

import (
	"cmp"
	"strconv"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Arrival keeps the changes of one push together, and apart from those of others: a window activates many at once.
type Arrival struct {
	Key        string `json:"key,omitempty"` // App.Key; empty for a removal
	Generation int64  `json:"generation"`
	wire.Origin
}

func (a Arrival) push() string { return cmp.Or(a.Release, strconv.FormatInt(a.Generation, 10)) }

// arrivals returns Record.Arrivals for the changes that an assignment has.
func arrivals(before map[string]Arrival, assigned *wire.Desired, changes []pendingChange) map[string]Arrival {
	all := map[string]Arrival{}
	for _, c := range changes {
		arrived, known := before[c.Name]
		if !known || arrived.Key != c.key {
			arrived = Arrival{Key: c.key, Generation: assigned.Generation, Origin: assigned.Origins[c.Name]}
			arrived.Undo = arrived.Undo || before[c.Name].Undo // the undone release is still active
		}
		if !c.rejected && !c.First { // a change that is tried again arrives anew, with its correction
			all[c.Name] = arrived
		}
	}
	return all
}

package siterekey

import (
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// Phase summarizes a rekey.
type Phase string

// The phases. A site without a rekey has none.
const (
	Unconfirmed Phase = "Unconfirmed" // rekeyed at the site, and still on the old hub identity
	Ordered     Phase = "Ordered"
	Refused     Phase = "Refused" // by the site, which keeps trying
	Running     Phase = "Running"
	NeedsCode   Phase = "NeedsCode"
	Done        Phase = "Done"
)

// Status is the answer of /v1/sites/NAME/rekey. It never has the code of an identity that waits: a user who copied
// that code from the hub would compare nothing.
type Status struct {
	Phase  Phase  `json:"phase,omitempty"`
	Text   string `json:"text,omitempty"`
	Remedy string `json:"remedy,omitempty"`
	// Servers are those whose node keys the hub requires.
	Servers []string `json:"servers,omitempty"`
	Order   *Order   `json:"order,omitempty"`
}

// Status describes the record.
func (r *Record) Status() Status {
	st := Status{Order: r.Order}
	var without, silent []string
	if r.Open() {
		without = r.Order.Without
	}
	rekeyed := false
	for _, s := range r.survivors(without) {
		st.Servers, rekeyed = append(st.Servers, s.Name), rekeyed || s.Rekeyed
		if s.Endorses == "" {
			silent = append(silent, s.Name)
		}
	}
	slices.Sort(st.Servers)
	slices.Sort(silent)
	const readCode = "have somebody read the code from `sudo atoll status` on a server at the site, and repeat `atoll fleet site rekey` with --code"
	switch o := r.Order; {
	case !r.Open() && rekeyed:
		st.Phase, st.Text = Unconfirmed, "the site has replaced its keys, and its old hub identity is not replaced yet"
		st.Remedy = "run `atoll fleet site rekey` with the same --without"
	case o == nil:
	case !o.Finished.IsZero():
		st.Phase, st.Text = Done, "the site has new keys and a new hub identity"
	case o.Refusal != "":
		st.Phase, st.Text = Refused, "the site cannot start: "+o.Refusal
	case o.Progress.ID == "":
		st.Phase, st.Text = Ordered, "the old hub identity is revoked; waiting for the site to fetch the order"
	case r.Open() && o.Progress.Switched() && o.Code != "":
		st.Phase, st.Text, st.Remedy = NeedsCode, fmt.Sprintf("no server has presented an identity with the code %s", o.Code), readCode
	case r.Open() && o.Progress.Switched() && r.doubt() != "":
		st.Phase, st.Text, st.Remedy = NeedsCode, r.doubt(), readCode
	case r.Open() && !o.Progress.Active():
		st.Phase, st.Text = Running, "waiting for the servers to endorse one new hub identity"
		if len(silent) > 0 {
			st.Text, st.Remedy = "waiting for "+prose.List(silent)+" to endorse the new hub identity", "if that lasts, "+readCode
		}
	default:
		st.Phase, st.Text, st.Remedy = Running, "step "+string(o.Progress.Step), wire.OneLine(o.Progress.Remedy)
		if o.Progress.Waiting != "" {
			st.Text += ": " + o.Progress.Waiting
		}
	}
	st.Text = wire.OneLine(st.Text)
	return st
}

// Package forming decides how blank boxes become one group, so that there are never two. It is pure: records in, a decision out.
//
// Each box keeps one Record on its disk and shows it to the others; there are no commands, only records that are looked at. Decide is
// called with the own record and the last ones seen of others, however old, and says what the own record becomes next. A changed record
// is on the disk before anybody sees it.
//
// # The life of a proposal
//
// The box with the lowest fingerprint, when it sees as many blank boxes as the site has servers, writes down a Proposal that it accepts
// itself. The others accept it, each at most one at a time, and only one whose round is higher than that of any they ever accepted.
// When the proposer has seen that all accepted, it commits; the others commit when they see a member that has.
//
// A box that accepted is bound. It gets free (blank again) only when the proposal is dead, which it knows when
//
//	(a) it is the proposer and has not committed: nobody else commits first; or
//	(b) so many members abandoned the proposal that a majority cannot commit it any more; or
//	(c) a member is past it: it holds no vote for the proposal, and is committed elsewhere or has accepted its or a later round.
//
// To abandon (when nothing has moved for long) is a vote as firm as to commit; whoever abandoned commits only after a majority did.
//
// # Why there are never two groups
//
// A group runs when a majority of its members commits. Claim: a proposal that a member is past never has a majority. By induction over
// the order of events: a member that never accepted it and is past it never will, so the proposer never sees all accept, nobody commits.
// A member that did accept got free by (a): nobody commits; by (b): too few are left, and those who abandoned wait for a majority that
// cannot come; or by (c): by induction. So two proposals of which both get a majority have no member in common, for such a member
// would be past one of them. Two groups of N members need 2N boxes with the same token; with fewer there is one at most, whatever is lost,
// repeated, delayed, cut or crashed. Old records do no harm: what they claim of a proposal stays true, or became true of a dead one.
//
// # When a group takes the place of another
//
// A person may declare the majority of a group lost, and go on from what one server has, or from a snapshot: a new group, which says in whose
// place it is (Record.Supersedes). That person may be wrong: a server that is cut off looks like the last one. So nobody is put out by the
// claim alone, and by the word of a box that has only the token of the site nobody at all. A member gives up its group, with what it has of it, only when
//
//	(a) that group does not live: for long, none of its members that are heard has known a leader; and
//	(b) the new group began with all that this member has and clients may have been told of, so nothing is lost.
//
// Otherwise both groups stay as they are, and their members say so, until a person decides. What a server has that gives way is kept aside.
//
// # A group that never was
//
// A box that committed a proposal that turns out dead (its commit was seen by no majority) has run nothing, since a datastore without a
// majority does nothing, and becomes blank again (Reset).
package forming

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Vote is what a box has promised about the proposal in its record.
type Vote string

// Votes.
const (
	Blank     Vote = ""          // no proposal
	Accepted  Vote = "accepted"  // bound; may commit
	Abandoned Vote = "abandoned" // bound; commits only after a majority has
	Committed Vote = "committed" // a member
)

// Member is one of the first members of a group.
type Member struct {
	Box  string `json:"box"`  // fingerprint
	Name string `json:"name"` // of the node
}

// Proposal is a group that may come to be.
type Proposal struct {
	ID       uint64   `json:"id,string"` // of the group
	Round    uint64   `json:"round"`
	Proposer string   `json:"proposer"`
	Members  []Member `json:"members"` // sorted by box
}

func (p *Proposal) has(box string) bool {
	return slices.ContainsFunc(p.Members, func(m Member) bool { return m.Box == box })
}

// Quorum is how many members make a majority.
func (p *Proposal) Quorum() int { return len(p.Members)/2 + 1 }

// Record is what a box keeps on disk about forming.
type Record struct {
	Box      string    `json:"box"`
	Round    uint64    `json:"round"` // the highest that this box ever accepted
	Vote     Vote      `json:"vote,omitempty"`
	Proposal *Proposal `json:"proposal,omitempty"` // nil when blank
	Joined   bool      `json:"joined,omitempty"`   // committed to a group that ran before; Proposal has its id only
	Lived    bool      `json:"lived,omitempty"`    // the group has had a majority while this box was in it
	// Returns tells of a blank box that it was a server before, and was put out: there is a site. It joins that one and forms no other, also
	// with boxes that were put out as well, or the shop would go on with an empty one.
	Returns bool `json:"returns,omitempty"`
	// Supersedes lists groups of which a person declared the majority lost for good: their members are to join this one as new boxes.
	Supersedes []uint64 `json:"supersedes,omitempty"`
	// Had tells for each of these up to which entry of its log this group began with all that it had.
	Had map[uint64]Entry `json:"had,omitempty"`
}

// Entry is a place in a group's log.
type Entry struct {
	Term  uint64 `json:"term"` // of the leader that wrote it
	Index uint64 `json:"index"`
}

// After tells whether e, when it is committed, may be missing from a log that ends with another entry. Indexes alone do not tell: a leader that is
// cut off goes on for a moment to write what nobody else gets, while the others have entries of the same indexes from the next leader.
func (e Entry) After(last Entry) bool {
	return e.Term > last.Term || e.Term == last.Term && e.Index > last.Index
}

// Group is the id of the group that the box belongs to, or 0.
func (r Record) Group() uint64 {
	if r.Vote == Committed {
		return r.Proposal.ID
	}
	return 0
}

// holds tells whether the box has a vote for a proposal.
func (r Record) holds(p *Proposal) bool { return r.Proposal != nil && r.Proposal.ID == p.ID }

// past tells that the record proves a proposal dead, of which its box is a member. See the package comment.
func (r Record) past(p *Proposal) bool {
	return !r.holds(p) && (r.Vote == Committed || r.Round >= p.Round)
}

func (r Record) freed() Record { return Record{Box: r.Box, Round: r.Round} }

// View is another box as it was last seen.
type View struct {
	Record
	Name string // of the node
	Live bool   // seen lately, and an answer to our own question
	// Lives tells that the group of the box has a majority, and has had it for a while.
	Lives bool
	// Proven tells that the box has shown to be a server of the site, not only to have its token.
	Proven bool
	// Removed tells that this very box was put out of the group of both.
	Removed bool
}

// Input is everything that a decision depends on.
type Input struct {
	Self    Record
	Name    string // of this node
	Servers int    // that the token asks for
	Views   []View // one for each other box
	// Stalled tells that the own record has stayed the same for longer than a proposal takes.
	Stalled bool
	// Listened tells that a group of this site would have been heard by now.
	Listened bool
	NewID    uint64 // for a proposal of our own; a new one each time, never 0
	// Lives tells that the own group has a majority, and has had it for a while. Committed is up to which entry of its log this box has
	// what the group may have committed; what came in the first moments after the box was started does not count.
	Lives     bool
	Committed Entry
}

// Decision is what to do next.
type Decision struct {
	// Next is the new record, to be synced before anybody sees it; equal to Self when nothing changes.
	Next Record
	// CopyFrom names boxes that have what all servers share, when Next is a commit of somebody else's proposal.
	CopyFrom []string
	// Join is the running group to ask for a seat, with the boxes to ask; 0 for none.
	Join uint64
	Via  []string
	// Reset tells that this box committed a dead proposal: what it made for it has to go before Next is written.
	Reset bool
	// Fenced tells that the site goes on without this box, which has to begin again as a new one.
	Fenced bool
	// Wait says for people what is waited for, and Try what they can do; empty for a member.
	Wait, Try string
}

// Decide says what to do next.
func Decide(in Input) Decision {
	slices.SortFunc(in.Views, func(a, b View) int { return cmp.Compare(a.Box, b.Box) })
	switch in.Self.Vote {
	case Committed:
		return in.committed()
	case Accepted, Abandoned:
		return in.bound()
	default:
		return in.blank()
	}
}

func (in Input) stay(wait, try string) Decision {
	return Decision{Next: in.Self, Wait: wait, Try: try}
}

// committed looks only for the proof that the group never was one.
func (in Input) committed() Decision {
	d := in.stay("", "")
	if why := in.leaves(); why != "" {
		d.Fenced, d.Wait = true, why+"; this node joins it as a new one"
		return d
	}
	if in.Self.Joined || in.Self.Lived {
		return d
	}
	if v, dead := in.death(); dead {
		d.Next, d.Reset = in.Self.freed(), true
		d.Wait = fmt.Sprintf("%s went on without this node; beginning again", v.Name)
	}
	return d
}

// leaves tells why a member gives up its group, and what it has of it; "" for nothing. See the package comment.
func (in Input) leaves() string {
	own := in.Self.Group()
	over := in.superseded()[own]
	for _, v := range in.Views {
		switch {
		case !v.Live || !v.Proven || v.Vote != Committed:
		case v.Removed && v.Group() == own:
			return "this node was removed from the site"
		case over && slices.Contains(v.Supersedes, own) && !in.Committed.After(v.Had[own]):
			return "the site went on without the servers that were lost"
		}
	}
	return ""
}

// superseded are the groups that live boxes know to be given up, without those that live all the same.
func (in Input) superseded() map[uint64]bool {
	over := map[uint64]bool{}
	for _, v := range in.Views {
		if v.Live && v.Vote == Committed {
			for _, id := range v.Supersedes {
				over[id] = true
			}
		}
	}
	for _, v := range in.Views {
		if v.Live && v.Lives {
			delete(over, v.Group())
		}
	}
	if in.Lives {
		delete(over, in.Self.Group())
	}
	return over
}

// death finds a member that is past the own proposal.
func (in Input) death() (View, bool) {
	i := slices.IndexFunc(in.Views, func(v View) bool { return in.Self.Proposal.has(v.Box) && v.past(in.Self.Proposal) })
	if i < 0 {
		return View{}, false
	}
	return in.Views[i], true
}

// members counts the other members of the own proposal that have cast a vote for it.
func (in Input) members(vote Vote) (boxes []string) {
	for _, v := range in.Views {
		if v.holds(in.Self.Proposal) && v.Vote == vote && in.Self.Proposal.has(v.Box) {
			boxes = append(boxes, v.Box)
		}
	}
	return boxes
}

// bound decides for a box that has accepted.
func (in Input) bound() Decision {
	p, self := in.Self.Proposal, in.Self
	committed, accepted, abandoned := in.members(Committed), in.members(Accepted), in.members(Abandoned)
	if _, dead := in.death(); dead {
		return Decision{Next: self.freed(), Wait: "formation of the datastore cluster was abandoned; starting again"}
	}
	next := self
	if self.Vote == Abandoned {
		switch {
		case len(committed) >= p.Quorum():
			next.Vote = Committed
			return Decision{Next: next, CopyFrom: committed}
		case len(abandoned)+1 > len(p.Members)-p.Quorum():
			return Decision{Next: self.freed(), Wait: "formation of the datastore cluster was abandoned; starting again"}
		}
		return in.stay("a datastore cluster was being formed and "+in.silent()+" does not say how it ended", "switch it on, or replace it and wait")
	}
	switch {
	case len(committed) > 0:
		next.Vote = Committed
		return Decision{Next: next, CopyFrom: committed}
	case self.Box == p.Proposer && len(accepted)+1 == len(p.Members):
		next.Vote = Committed
		return Decision{Next: next}
	case self.Box == p.Proposer && (in.Stalled || len(abandoned) > 0):
		return Decision{Next: self.freed(), Wait: in.silent() + " does not agree to the proposed members; starting again"}
	case in.Stalled:
		next.Vote = Abandoned
		return Decision{Next: next, Wait: "formation of the datastore cluster is stuck; asking the others to abandon it"}
	}
	return in.stay("forming the datastore cluster with "+names(p.Members, self.Box), "")
}

// silent names the members of the own proposal that are not live.
func (in Input) silent() string {
	var missing []Member
	for _, m := range in.Self.Proposal.Members {
		live := slices.ContainsFunc(in.Views, func(v View) bool { return v.Box == m.Box && v.Live })
		if m.Box != in.Self.Box && !live {
			missing = append(missing, m)
		}
	}
	if len(missing) == 0 {
		return "one of the nodes"
	}
	return names(missing, "")
}

func names(members []Member, but string) string {
	var out []string
	for _, m := range members {
		if m.Box != but {
			out = append(out, m.Name)
		}
	}
	return strings.Join(out, " and ")
}

// blank decides for a box without a proposal: join what is there, accept what is offered, or offer something.
func (in Input) blank() Decision {
	groups, called, over := map[uint64][]string{}, map[uint64][]string{}, in.superseded()
	var ids []uint64
	for _, v := range in.Views {
		if !v.Live || v.Vote != Committed || (!v.Joined && v.Proposal.has(in.Self.Box)) { // ours once, and dead, or we would hold it
			continue
		}
		if over[v.Group()] {
			continue
		}
		if groups[v.Group()] == nil {
			ids = append(ids, v.Group())
		}
		groups[v.Group()], called[v.Group()] = append(groups[v.Group()], v.Box), append(called[v.Group()], v.Name)
	}
	switch len(ids) {
	case 0:
		return in.unite()
	case 1:
		d := in.stay("asking to join the site as a server", "")
		d.Join, d.Via = ids[0], groups[ids[0]]
		return d
	}
	var all []string
	for _, id := range ids {
		all = append(all, strings.Join(called[id], " and "))
	}
	return in.stay(fmt.Sprintf("there are %d datastore clusters of this site on the network: %s", len(ids), strings.Join(all, "; ")),
		"decide which one to keep, and run `atoll member rejoin` on each server of the others, such as a used machine from another site")
}

// unite decides for a blank box that sees no group.
func (in Input) unite() Decision {
	if in.Self.Returns {
		return in.stay("looking for the servers of the site, which went on without this node",
			"switch them on, and check the cables; if they are lost for good, restore a snapshot with `atoll snapshot restore --replace`")
	}
	for _, v := range in.Views {
		if in.acceptable(v) {
			next := in.Self
			next.Vote, next.Proposal, next.Round = Accepted, v.Proposal, v.Proposal.Round
			return Decision{Next: next, Wait: "forming the datastore cluster with " + names(v.Proposal.Members, in.Self.Box)}
		}
	}
	candidates, twins := in.candidates()
	if slices.ContainsFunc(twins, func(m Member) bool { return m.Box == in.Self.Box }) {
		return in.stay(fmt.Sprintf("another node of the site is called %s too", in.Name), "give this node another name with --node-name, or start all with --with-node-id")
	}
	if len(candidates) < in.Servers {
		if len(twins) > 0 {
			return in.stay(in.here(candidates)+"; these have the name of another node, and cannot take part: "+names(twins, ""),
				"give each node a name of its own with --node-name, or start all with --with-node-id")
		}
		return in.stay(in.missing(candidates), "start the others with the same token; where multicast is blocked, give each node `--server ADDRESS` of another one")
	}
	candidates = candidates[:in.Servers]
	switch i := slices.IndexFunc(candidates, func(m Member) bool { return m.Box == in.Self.Box }); {
	case i < 0:
		return in.stay("other nodes are taking all server places of the site: "+names(candidates, ""), "")
	case i > 0:
		return in.stay("waiting for "+candidates[0].Name+" to form the datastore cluster", "")
	case in.Servers == 1 && !in.Listened:
		return in.stay("listening for others of this site", "")
	}
	p := &Proposal{ID: in.NewID, Round: in.Self.Round + 1, Proposer: in.Self.Box, Members: candidates}
	for _, v := range in.Views {
		p.Round = max(p.Round, v.Round+1)
	}
	next := in.Self
	next.Vote, next.Proposal, next.Round = Accepted, p, p.Round
	return Decision{Next: next, Wait: "forming the datastore cluster with " + names(candidates, in.Self.Box)}
}

// acceptable tells whether a box offers a proposal that this one may and should accept: all members see each other.
func (in Input) acceptable(v View) bool {
	p := v.Proposal
	if !v.Live || v.Vote != Accepted || p.Proposer != v.Box || len(p.Members) != in.Servers || p.Round <= in.Self.Round || !p.has(in.Self.Box) {
		return false
	}
	for _, m := range p.Members {
		live := func(v View) bool { return v.Box == m.Box && v.Live && !v.past(p) }
		if m.Box != in.Self.Box && !slices.ContainsFunc(in.Views, live) {
			return false
		}
	}
	return true
}

// candidates are the blank boxes that are live and may form a site, with this one, by fingerprint. Of boxes with the same name only the first counts; the
// others are twins.
func (in Input) candidates() (candidates, twins []Member) {
	all := []Member{{in.Self.Box, in.Name}}
	for _, v := range in.Views {
		if v.Live && v.Vote == Blank && !v.Returns {
			all = append(all, Member{v.Box, v.Name})
		}
	}
	slices.SortFunc(all, func(a, b Member) int { return cmp.Compare(a.Box, b.Box) })
	taken := map[string]bool{}
	for _, m := range all {
		if taken[m.Name] {
			twins = append(twins, m)
			continue
		}
		taken[m.Name] = true
		candidates = append(candidates, m)
	}
	return candidates, twins
}

// here says how many boxes are there.
func (in Input) here(candidates []Member) string {
	text := fmt.Sprintf("%d of %d servers are here", len(candidates), in.Servers)
	if others := names(candidates, in.Self.Box); others != "" {
		text += " (with " + others + ")"
	}
	return text
}

// missing says also what the others are at.
func (in Input) missing(candidates []Member) string {
	text := in.here(candidates)
	var busy, returning []string
	for _, v := range in.Views {
		switch {
		case !v.Live:
		case v.Vote == Accepted || v.Vote == Abandoned:
			busy = append(busy, v.Name)
		case v.Vote == Blank && v.Returns:
			returning = append(returning, v.Name)
		}
	}
	if len(busy) > 0 {
		return text + "; " + strings.Join(busy, " and ") + " were forming a datastore cluster without this node"
	}
	text += ", waiting for the others"
	if len(returning) > 0 {
		text += "; " + strings.Join(returning, " and ") + " belonged to the site before, and looks for it"
	}
	return text
}

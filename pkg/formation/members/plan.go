// Package members takes blank boxes into a running site, and keeps as many of its servers voting as the site shall have. One server decides, the
// leader of the datastore; its decisions are a pure function (Plan).
//
// A box comes in as a learner, which has no vote, so nothing depends on it; all else a server does, pods included, it does too. It is promoted when
// there is a seat for it and it has what the others have. Boxes beyond the seats stay learners. A voter that has been silent for DeadAfter
// gives its vote to one of them, much sooner to a box that came after its death. Both happens in a single change, so the site never has fewer voters
// meanwhile. Who lost its vote stays a learner for ForgetAfter: when it was only switched off, it comes back with its node and its pods. One for which
// somebody has plugged in a box is not waited for so long.
package members

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Member is a member of the datastore, as its leader sees it.
type Member struct {
	ID      uint64
	Box     string // fingerprint
	Name    string // of the node; empty before its first start
	Learner bool
	Started bool          // it has run
	Silent  time.Duration // since it was heard of, and at most since this server leads. 0 for the leader
	Behind  uint64        // entries of the log that it lacks
	TakenIn time.Duration // since this server gave it a seat; 0 when it did not
	// Replaced says that its vote went to a box that came after its death, and that it has not been heard of since.
	Replaced bool
}

// Applicant is a blank box that wants to be a server.
type Applicant struct {
	Box, Name string
	Asking    time.Duration // since it first asked this server
	// Spare says that it asked before while a server of its name was alive. It is there in case, and no sign that the server was replaced.
	Spare bool
}

// Policy says how many servers there are, and when one is dead.
type Policy struct {
	Seats         int           // servers that vote
	Learners      int           // servers beyond them, at most
	DeadAfter     time.Duration // of silence: another server votes in its place
	SameNameAfter time.Duration // of silence: a box that has its name, and is no spare, takes its place
	NewBoxAfter   time.Duration // of silence: a box of any name that was taken in meanwhile votes in its place
	NeverCame     time.Duration // a learner that was added and has never run is put out after it
	ForgetAfter   time.Duration // of silence: a learner is put out, although nobody wants its place
}

// DefaultPolicy is that of a shop: a box that is upgraded or starts again keeps its vote, one that is off for a day its node, and one that is replaced
// by hand loses both soon.
func DefaultPolicy(seats int) Policy {
	return Policy{
		Seats: seats, Learners: 4, // as many as the datastore takes
		DeadAfter: 5 * time.Minute, SameNameAfter: 10 * time.Second, NewBoxAfter: 30 * time.Second,
		NeverCame: 2 * time.Minute, ForgetAfter: 24 * time.Hour,
	}
}

const (
	aliveWithin = 5 * time.Second // of silence
	closeEnough = 500             // entries that a learner may lack when it is promoted
)

// Kind is what an action does.
type Kind string

// Kinds of actions.
const (
	Add     Kind = "add"     // a learner
	Promote Kind = "promote" // a learner to a voter
	Remove  Kind = "remove"  // a member
)

// Action is one change of the members.
type Action struct {
	Kind      Kind
	ID        uint64 // of the member; 0 for Add
	Box, Name string
	// Replaces is for Add the dead server of the same name, whose node goes first; for Promote the dead voter that loses its vote in the same change, with
	// Replaced as it is from then on.
	Replaces *Member
	Why      string
	Quorum   string // the check of the majority, for the log
}

// Outcome is a plan: at most one action, and what each applicant waits for.
type Outcome struct {
	Action *Action
	Waits  map[string]Wait // by box
}

// Wait says why an applicant is no server yet, and what a person can do.
type Wait struct {
	Text, Try string
	Spare     bool // a server of its name is alive; see Applicant
}

// site is what a plan is made for.
type site struct {
	Policy
	voters, learners []Member
	applicants       []Applicant
}

func (m Member) alive() bool { return m.Silent < aliveWithin }

// cameAfter tells whether m was taken in while the other one was silent already.
func (m Member) cameAfter(other Member) bool { return m.TakenIn > 0 && m.TakenIn < other.Silent }

func (m Member) label() string { return cmp.Or(m.Name, "a new node") }

func quorum(voters int) int { return voters/2 + 1 }

func (s site) alive() (n int) {
	for _, m := range s.voters {
		if m.alive() {
			n++
		}
	}
	return n
}

// ready learners may be promoted.
func (s site) ready() (ready []Member) {
	for _, m := range s.learners {
		if m.Started && m.alive() && m.Behind <= closeEnough {
			ready = append(ready, m)
		}
	}
	return ready
}

// check puts the majority before and after a change of voters into words, and tells whether it is safe.
func (s site) check(votersAfter, aliveAfter int) (words string, safe bool) {
	words = fmt.Sprintf("now %d of %d voters alive, %d needed; after this %d of %d alive, %d needed",
		s.alive(), len(s.voters), quorum(len(s.voters)), aliveAfter, votersAfter, quorum(votersAfter))
	return words, s.alive() >= quorum(len(s.voters)) && aliveAfter >= quorum(votersAfter)
}

// Plan decides on the next change. It is called by the leader, so a majority is alive.
func Plan(members []Member, applicants []Applicant, policy Policy) Outcome {
	s := site{Policy: policy}
	for _, m := range members {
		if m.Learner {
			s.learners = append(s.learners, m)
		} else {
			s.voters = append(s.voters, m)
		}
	}
	for _, a := range applicants {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.Box == a.Box }) {
			s.applicants = append(s.applicants, a)
		}
	}
	slices.SortFunc(s.applicants, func(a, b Applicant) int { return cmp.Compare(a.Box, b.Box) })
	out := Outcome{Waits: map[string]Wait{}}
	for _, step := range []func() *Action{s.forget, s.grow, s.exchange, s.shrink} {
		if out.Action = step(); out.Action != nil {
			break
		}
	}
	for _, a := range s.applicants {
		action, wait := s.admit(a)
		switch {
		case action != nil && out.Action == nil:
			out.Action = action
			fallthrough // one change at a time, but it is on its way
		case action != nil:
			out.Waits[a.Box] = Wait{Text: "the site is adding this node"}
		default:
			out.Waits[a.Box] = wait
		}
	}
	return out
}

// forget puts out a learner that is gone.
func (s site) forget() *Action {
	for _, m := range s.learners {
		if m.Silent > s.keeps(m) {
			return &Action{Kind: Remove, ID: m.ID, Box: m.Box, Name: m.Name, Why: fmt.Sprintf("it has been silent for %s", m.Silent.Round(time.Second)), Quorum: "it has no vote"}
		}
	}
	return nil
}

// keeps is for how long a learner may be silent: for long, unless it never came, was replaced, or another box has its name or wants its place.
func (s site) keeps(m Member) time.Duration {
	if !m.Started {
		return s.NeverCame
	}
	if slices.ContainsFunc(slices.Concat(s.voters, s.learners), func(other Member) bool { return other.Name == m.Name && other.alive() }) {
		return s.SameNameAfter
	}
	keeps := s.ForgetAfter
	if m.Replaced {
		keeps = s.DeadAfter
	}
	for _, a := range s.applicants {
		if a.Name == m.Name {
			keeps = min(keeps, s.replacedAfter(a))
		} else if len(s.learners) >= s.Learners {
			keeps = min(keeps, s.DeadAfter)
		}
	}
	return keeps
}

// replacedAfter is for how long the server whose name a box has must be silent before the box takes its place.
func (s site) replacedAfter(a Applicant) time.Duration {
	if a.Spare { // the server may only be starting again
		return s.DeadAfter
	}
	return s.SameNameAfter
}

// grow promotes a learner to a free seat. An even number of voters is passed through only with the next learner at the door: two
// voters live through less than one does.
func (s site) grow() *Action {
	ready := s.ready()
	if len(s.voters) >= s.Seats || len(ready) == 0 {
		return nil
	}
	if after := len(s.voters) + 1; after%2 == 0 && len(ready) < 2 {
		return nil
	}
	words, safe := s.check(len(s.voters)+1, s.alive()+1)
	if !safe {
		return nil
	}
	m := ready[0]
	return &Action{Kind: Promote, ID: m.ID, Box: m.Box, Name: m.Name, Why: "it has caught up", Quorum: words}
}

// exchange lets a learner that has caught up vote in the place of a dead voter, which becomes a learner.
func (s site) exchange() *Action {
	for _, learner := range s.ready() {
		if dead, ok := s.replaceable(learner); ok {
			words, safe := s.check(len(s.voters), s.alive()+1)
			if !safe {
				return nil
			}
			dead.Replaced = learner.cameAfter(dead)
			return &Action{Kind: Promote, ID: learner.ID, Box: learner.Box, Name: learner.Name, Replaces: &dead, Quorum: words,
				Why: fmt.Sprintf("it has caught up, and votes in the place of %s, which has been silent for %s", dead.label(), dead.Silent.Round(time.Second))}
		}
	}
	return nil
}

// shrink puts out a dead voter for whom there is no seat. A leader of an earlier version promotes without putting anybody out.
func (s site) shrink() *Action {
	if len(s.voters) <= s.Seats {
		return nil
	}
	dead, ok := s.replaceable(Member{})
	words, safe := s.check(len(s.voters)-1, s.alive())
	if !ok || !safe {
		return nil
	}
	return &Action{Kind: Remove, ID: dead.ID, Box: dead.Box, Name: dead.Name, Quorum: words,
		Why: fmt.Sprintf("it has been silent for %s, and the site has all its servers", dead.Silent.Round(time.Second))}
}

// replaceable finds the voter in whose place a server may vote: the one of its name first, else the one silent for longest.
func (s site) replaceable(by Member) (Member, bool) {
	var found Member
	for _, m := range s.voters {
		if m.Name == by.Name && m.Silent > s.SameNameAfter {
			return m, true
		}
		dead := m.Silent > s.DeadAfter || m.Silent > s.NewBoxAfter && by.cameAfter(m)
		if dead && m.Silent > found.Silent {
			found = m
		}
	}
	return found, found.ID != 0
}

// outlived is for how long a server has to be heard of after a blank box of its name has come, to tell a spare from the box that was plugged in for a
// server that has just burnt: that one still counts as alive.
const outlived = time.Second

// admit decides about one applicant.
func (s site) admit(a Applicant) (*Action, Wait) {
	add := &Action{Kind: Add, Box: a.Box, Name: a.Name, Why: "it has the token of the site", Quorum: fmt.Sprintf("%d of %d voters alive; it has no vote yet", s.alive(), len(s.voters))}
	for _, m := range slices.Concat(s.voters, s.learners) {
		if m.Name != a.Name {
			continue
		}
		silent, after := m.Silent.Round(time.Second), s.replacedAfter(a)
		switch {
		case m.alive():
			return nil, Wait{
				Text: fmt.Sprintf("a server called %s is part of this site and alive", a.Name), Spare: a.Asking > m.Silent+outlived,
				Try: "give this node another name with --node-name, or start all nodes with --with-node-id; as it is, it takes that server's place when it dies",
			}
		case m.Silent <= after:
			return nil, Wait{
				Text: fmt.Sprintf("the server called %s has been silent for %s, and this node takes its place after %s", a.Name, silent, after),
				Try:  "wait, or remove the dead server now with `atoll member remove NAME` on a server",
			}
		case !m.Learner: // a learner is forgotten first
			add.Why, add.Replaces = fmt.Sprintf("%s has been silent for %s", m.Name, silent), &m
		}
	}
	if len(s.learners) >= s.Learners {
		return nil, s.full()
	}
	return add, Wait{}
}

// full says why the site takes nobody in.
func (s site) full() Wait {
	var names []string
	for _, m := range slices.Concat(s.voters, s.learners) {
		names = append(names, m.label())
	}
	return Wait{
		Text: fmt.Sprintf("the site has %d servers and takes no more: %s", len(names), strings.Join(names, ", ")),
		Try:  "to run workloads on this node, start it as `atoll agent`; or remove a server that is not needed, with `atoll member remove NAME` on another",
	}
}

package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/placement"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// Site is what a server knows of the others.
type Site struct {
	Servers placement.Servers
	Nodes   Nodes
	Quorum  bool
}

const (
	recoverQuorum = "switch the other servers on; if they are lost for good, run " +
		"`atoll member recover --last-survivor --yes --restart` on the one that is left, after which volumes go on with its copies"
	checkNode = "run `atoll status` on %s"
)

// Describe returns the state of a volume. namespace and claim are empty if it has no claim.
func (s Site) Describe(e catalog.Entry, namespace, claim string) api.Volume {
	r := e.Record
	owner := s.Nodes[r.Owner].Volumes[r.ID]
	v := api.Volume{
		ID: e.ID, Namespace: namespace, Claim: claim, Snapshot: e.Snapshot, Source: e.Source, Created: e.Created, Filled: e.Filled,
		SizeBytes: r.Size, UsedBytes: cmp.Or(owner.Usage.UsedBytes, owner.FileSystemBytes, s.Nodes.UsedBytes(r)), Owner: r.Owner, Mounted: e.Mounted,
		TiedTo: e.TiedTo,
	}
	for _, node := range r.Nodes {
		v.Copies = append(v.Copies, s.copyOf(r, owner.Engine, node))
	}
	d := description{Site: s, record: r, owner: owner, copies: v.Copies, name: NameOf(v), tiedTo: e.TiedTo, automatic: e.Automatic}
	v.Lost = d.lost()
	v.UsedPercent, v.Full, v.Shortage = d.space()
	if v.State, v.Problem = d.assess(); e.Filling() {
		if v.State != api.Unavailable {
			v.Problem = nil
		}
		v.State = api.Filling
	}
	return v
}

// NameOf is what people and commands call a volume: its claim, or else its ID.
func NameOf(v api.Volume) string {
	if v.Claim == "" {
		return v.ID
	}
	return v.Namespace + "/" + v.Claim
}

func (s Site) copyOf(r record.Record, state *engine.State, node string) api.Copy {
	c := api.Copy{Node: node, State: api.Stale}
	seen, known := seenBy(state, node)
	_, answers := s.Nodes[node]
	serving := known && state.Phase != engine.Opening
	switch {
	case known && seen.Health == engine.Syncing:
		c.State, c.SyncedBytes, c.TotalBytes = api.Syncing, seen.DoneBytes, r.Size
	case known && seen.Health == engine.Current:
		c.State = api.Current
	case serving && seen.Health == engine.Unreachable, !answers:
		c.State = api.Unreachable
	case !serving && r.IsCurrent(node) && !r.Unverified && s.Nodes.Marks(r)[node].Stamp >= r.Stamp:
		c.State = api.Current
	}
	if c.State == api.Current {
		c.LastScrub = r.LastScrub()
	}
	return c
}

func seenBy(state *engine.State, node string) (engine.CopyState, bool) {
	if state != nil && state.Phase != engine.Stopped {
		for _, c := range state.Copies {
			if c.Node == node {
				return c, true
			}
		}
	}
	return engine.CopyState{}, false
}

// description is one volume while it is being described.
type description struct {
	Site
	record    record.Record
	owner     Volume
	copies    []api.Copy
	name      string
	tiedTo    string
	automatic bool
}

func problem(cause, remedy string, args ...any) *api.Problem {
	return &api.Problem{Cause: cause, Remedy: fmt.Sprintf(remedy, args...)}
}

func (d description) withoutSource() bool {
	state := d.owner.Engine
	return state != nil && state.Phase == engine.Opening && (state.Reason == engine.NoCurrentCopy || state.Reason == engine.Unverified)
}

// lost is true only when every placed member has shown a blank disk, because a backup may then replace the volume.
func (d description) lost() bool {
	found := d.Nodes.Marks(d.record)
	for _, s := range d.Servers {
		if marks, open := found[s.Name]; (!open && d.record.Placed(s.Name)) || marks.Stamp > 0 {
			return false
		}
	}
	return (d.withoutSource() && d.record.Stamp > 0) || (d.tiedTo != "" && len(d.Servers) > 0 && !d.Servers.Has(d.tiedTo))
}

func (d description) assess() (api.State, *api.Problem) {
	r, state := d.record, d.owner.Engine
	_, ownerAnswers := d.Nodes[r.Owner]
	switch {
	case state != nil && state.Phase == engine.Serving && d.owner.Stalled:
		return api.Unavailable, problem(fmt.Sprintf("its reads or writes have waited for seconds on %s", r.Owner),
			"check the disks and links of %s; the pod moves if its server is the cause", strings.Join(r.Nodes, ", "))
	case state != nil && state.Phase == engine.Serving && d.owner.Failure == nil:
		if p := d.shortfall(); p != nil {
			return api.Degraded, p
		}
		return api.Healthy, nil
	case !d.Quorum && 2*len(d.Nodes) > len(d.Servers):
		return api.Unavailable, problem("writes are stopped, because this server knows no leader", "check the links and disks of the servers, which answer")
	case !d.Quorum:
		return api.Unavailable, problem("writes are stopped, because a majority of the servers is out of reach", recoverQuorum)
	case d.tiedTo != "" && !d.Servers.Has(d.tiedTo):
		p := d.noSource(nil, false)
		return api.Unavailable, problem(fmt.Sprintf("its only copy was on %s, which has left the site", d.tiedTo), "%s", p.Remedy)
	case d.tiedTo != "" && !d.Servers.Up(d.tiedTo):
		return api.Unavailable, problem(fmt.Sprintf("its only copy is on %s, which is down", d.tiedTo),
			"switch %s on; if it is lost for good, replace or remove it, and restore a backup", d.tiedTo)
	case d.withoutSource():
		return api.Unavailable, d.noSource(state.Missing, state.Reason == engine.Unverified)
	case d.owner.Failure != nil:
		return api.Unavailable, problem(d.owner.Failure.Message, "%s", cmp.Or(d.owner.Failure.Remedy, fmt.Sprintf(checkNode, r.Owner)))
	case !ownerAnswers && d.Servers.Up(r.Owner):
		return api.Degraded, problem(fmt.Sprintf("its owner %s does not report; a mounted volume keeps working if atoll only restarts there", r.Owner),
			"if this lasts, "+checkNode, r.Owner)
	case !ownerAnswers && len(r.Current) > 0 && !slices.ContainsFunc(r.Current, d.Servers.Up):
		return api.Unavailable, d.noSource(r.Current, false)
	case !ownerAnswers:
		return api.Unavailable, problem(fmt.Sprintf("its owner %s is out of reach", r.Owner),
			"nothing: another server takes over when the pod moves; if it does not, switch %s on", r.Owner)
	case state == nil || state.Phase == engine.Stopped || state.Reason == "":
		return api.Unavailable, problem(fmt.Sprintf("it is being opened on %s", r.Owner), "if this lasts, "+checkNode, r.Owner)
	case state.Reason == engine.NoDatastore && state.Phase == engine.Blocked && !d.owner.Stalled: // usually over in milliseconds
		return api.Degraded, problem(fmt.Sprintf("%s is recording a change of the copies", r.Owner), "if this lasts, "+checkNode, r.Owner)
	case state.Reason == engine.NoDatastore:
		return api.Unavailable, problem(fmt.Sprintf("writes wait until %s can record a change of the copies in the datastore", r.Owner), checkNode, r.Owner)
	case state.Reason == engine.DiskFull:
		return api.Unavailable, problem("writes are stopped, because the disks under its copies are full", "free disk space on %s", strings.Join(r.Nodes, ", "))
	}
	if d.tiedTo != "" {
		return api.Unavailable, d.copyProblem(d.copies[0])
	}
	p := cmp.Or(d.shortfall(), problem("a second copy is missing", checkNode, r.Owner))
	return api.Unavailable, problem("writes are stopped until a second copy is current: "+p.Cause, "%s", p.Remedy)
}

// noSource explains that no copy in reach is known to have every acknowledged write.
func (d description) noSource(missing []string, restored bool) *api.Problem {
	cause := (&record.MissingError{Nodes: missing, All: restored}).Error()
	var steps []string
	if len(missing) > 0 {
		word := " or "
		if restored {
			word = " and "
		}
		steps = append(steps, fmt.Sprintf("bring %s back with the old disk", strings.Join(missing, word)))
	}
	if node, ok := BestCopy(d.Nodes.Marks(d.record)); ok {
		steps = append(steps, fmt.Sprintf("go on with the copy on %s, which may lack the latest writes: `atoll volume recover %s`", node, d.name))
	} else {
		steps = append(steps, "restore a backup", fmt.Sprintf("start empty: `atoll volume reset %s`", d.name))
	}
	return problem(cause, "%s", strings.Join(steps, "; or "))
}

// BestCopy returns the node with the newest copy that is whole.
func BestCopy(found map[string]record.Marks) (node string, ok bool) {
	for name, marks := range found {
		if marks.Stamp > 0 && !marks.Partial && (!ok || cmp.Or(cmp.Compare(marks.Stamp, found[node].Stamp), cmp.Compare(node, name)) > 0) {
			node, ok = name, true
		}
	}
	return node, ok
}

// shortfall says what keeps a volume from having all its copies, or returns nil.
func (d description) shortfall() *api.Problem {
	if lost := d.owner.Engine.LostBlocks; lost > 0 {
		return problem(fmt.Sprintf("%d blocks are damaged in every copy in reach", lost), "bring all servers back; if that does not help, restore a backup")
	}
	current := 0
	var first *api.Problem
	for _, c := range d.copies {
		if c.State == api.Current {
			current++
		} else if first == nil || !d.Servers.Has(c.Node) {
			first = d.copyProblem(c)
		}
	}
	wanted := min(placement.Copies, len(d.Servers))
	if d.tiedTo != "" && (!d.automatic || !placement.Replicates(d.Servers)) {
		wanted = 1
	}
	if current >= wanted {
		return nil
	}
	for _, s := range d.Servers {
		if first == nil && !d.record.Placed(s.Name) {
			first = problem(fmt.Sprintf("%s has no copy yet", s.Name), "if this lasts, free disk space on %s, or upgrade it", s.Name)
			if !s.Answers {
				first = problem(fmt.Sprintf("%s has no copy and does not answer", s.Name), "switch %s on, or upgrade it; `atoll status` there shows more", s.Name)
			}
		}
	}
	first = cmp.Or(first, problem("a copy is missing", checkNode, d.record.Owner))
	first.Cause = fmt.Sprintf("%d of %d copies are current; %s", current, wanted, first.Cause)
	return first
}

func (d description) copyProblem(c api.Copy) *api.Problem {
	seen, _ := seenBy(d.owner.Engine, c.Node)
	node, answers := d.Nodes[c.Node]
	local := node.Volumes[d.record.ID].Copy
	server, _ := d.Servers.Find(c.Node)
	switch {
	case !d.Servers.Has(c.Node):
		return problem(fmt.Sprintf("%s has left the site", c.Node), "add a server with room for the volume")
	case c.State == api.Syncing:
		return problem(fmt.Sprintf("the copy on %s is being brought up to date", c.Node), "nothing; `atoll volume list` shows the progress")
	case seen.Health == engine.Full:
		return problem(fmt.Sprintf("the disk of %s is full", c.Node), "free disk space on %s", c.Node)
	case answers && server.Liveness == placement.Out:
		return problem(fmt.Sprintf("%s is out of service", c.Node), "the copy is brought up to date when %s returns; `atoll status` says why it is away", c.Node)
	case seen.Health == engine.Slow && answers:
		return problem(fmt.Sprintf("the copy on %s is too slow to keep up", c.Node),
			"the copy is tried again within five minutes; if this recurs, check the disk and the network link of %s", c.Node)
	case local != nil && local.Problem != nil:
		return problem(fmt.Sprintf("the copy on %s fails: %s", c.Node, local.Problem.Message), "%s", cmp.Or(local.Problem.Remedy, "check the disk of "+c.Node))
	case answers:
		return problem(fmt.Sprintf("%s cannot reach the copy on %s", d.record.Owner, c.Node),
			"if this lasts, allow TCP port %d between the servers, and "+checkNode, api.PeerPort, c.Node)
	}
	return problem(fmt.Sprintf("%s does not answer", c.Node), "switch %s on, or replace it", c.Node)
}

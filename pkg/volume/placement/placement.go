// Package placement decides which servers hold the copies of a volume and which one owns it. Every function is pure.
//
// No decision here can lose an acknowledged write: the replication protocol fences a former owner and opens only a
// current copy. What is decided here is availability, and that the record never forgets a node that may hold the data.
package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// Copies is how many copies a volume has on a site with enough servers.
const Copies = 3

// Liveness is what the site knows of a server.
type Liveness int

const (
	// Up means that the kubelet reports, or has not been silent for long.
	Up Liveness = iota
	// Silent means that Kubernetes has lost contact and evicts the node's pods. They may still run there.
	Silent
	// Out means that the node is out of service: none of its pods that may run elsewhere still runs there.
	Out
)

// Server is a member of the site.
type Server struct {
	Name     string
	Liveness Liveness
	// Answers is set if the server has just reported its disk. One that runs a release without volumes never does.
	Answers bool
	// RoomBytes is the free disk space that is promised to no volume.
	RoomBytes int64
}

// Servers are all members of the site.
type Servers []Server

// Find returns the server with this name.
func (s Servers) Find(name string) (Server, bool) {
	i := slices.IndexFunc(s, func(server Server) bool { return server.Name == name })
	if i < 0 {
		return Server{Name: name, Liveness: Out}, false
	}
	return s[i], true
}

// Has reports whether name is a member.
func (s Servers) Has(name string) bool {
	_, ok := s.Find(name)
	return ok
}

// Up reports whether name is a member that is up.
func (s Servers) Up(name string) bool {
	server, _ := s.Find(name)
	return server.Liveness == Up
}

// Names lists the members.
func (s Servers) Names() (names []string) {
	for _, server := range s {
		names = append(names, server.Name)
	}
	return names
}

// ranked returns the servers that answer: first, then the others by falling room.
func (s Servers) ranked(first string) Servers {
	out := slices.DeleteFunc(slices.Clone(s), func(server Server) bool { return !server.Answers })
	slices.SortFunc(out, func(a, b Server) int {
		return cmp.Or(before(a.Name == first, b.Name == first), cmp.Compare(b.RoomBytes, a.RoomBytes), cmp.Compare(a.Name, b.Name))
	})
	return out
}

// before orders true ahead of false.
func before(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// Initial chooses the nodes of a new volume, the owner first. A server that is away gets its copy when it returns, but
// one without room is a refusal: the volume would stay a copy short for good. Errors: api.ErrNoSpace.
func Initial(servers Servers, preferred string, needBytes int64) (nodes []string, err error) {
	ranked := servers.ranked(preferred)
	var full []Server
	for _, s := range ranked {
		if s.RoomBytes < needBytes {
			full = append(full, s)
		} else if len(nodes) < Copies {
			nodes = append(nodes, s.Name)
		}
	}
	if len(nodes) < Copies && len(full) > 0 {
		return nil, noSpace(full[0], needBytes)
	}
	if len(nodes) < min(2, len(servers)) || len(nodes) == 0 {
		return nil, remedy.Wrap(fmt.Errorf("a new volume needs two servers, and %d of %d answer", len(nodes), len(servers)),
			"switch the other servers on, or finish their upgrade")
	}
	return nodes, nil
}

// Sole chooses the server of a volume with a single copy. A preferred member is the only choice, because the pod may fit
// nowhere else. Errors: api.ErrNoSpace.
func Sole(servers Servers, preferred string, needBytes int64) (nodes []string, err error) {
	ranked := servers.ranked(preferred)
	if len(ranked) == 0 || (servers.Has(preferred) && ranked[0].Name != preferred) {
		return nil, remedy.Wrap(fmt.Errorf("server %s is to hold the only copy, and does not answer", preferred),
			"switch %[1]s on, or finish its upgrade; if it is lost for good, run `atoll member remove --abandon-volumes --yes %[1]s`", preferred)
	}
	if ranked[0].RoomBytes < needBytes {
		return nil, noSpace(ranked[0], needBytes)
	}
	return []string{ranked[0].Name}, nil
}

// CheckGrowth refuses growth that a server with a copy has no room for. Errors: api.ErrNoSpace.
func CheckGrowth(r record.Record, servers Servers, sizeBytes int64) error {
	for _, s := range servers {
		if r.Placed(s.Name) && s.Answers && sizeBytes > r.Size && s.RoomBytes < sizeBytes-r.Size {
			return noSpace(s, sizeBytes-r.Size)
		}
	}
	return nil
}

func noSpace(s Server, needBytes int64) error {
	return remedy.Wrap(api.Errorf(api.ErrNoSpace, "server %s has room for %s more of replicated volumes, and %s are needed",
		s.Name, prose.Bytes(s.RoomBytes), prose.Bytes(needBytes)), "request less, delete volumes or snapshots, or free disk space on %s", s.Name)
}

// Adjust is the owner's next step towards three copies on members, its own among them. current are the nodes whose
// copies its engine has found up to date. The record's list would not do: it may name a node that now has a blank disk.
func Adjust(r record.Record, servers Servers, current []string, needBytes int64) record.Record {
	members := count(r.Nodes, servers.Has)
	for _, s := range servers.ranked(r.Owner) {
		if !r.Placed(s.Name) && s.RoomBytes >= needBytes && (members < Copies || s.Name == r.Owner) {
			if next, err := r.Place(s.Name); err == nil {
				return next
			}
		}
	}
	for _, node := range byExpendability(r, servers, current) {
		others := func(n string) bool { return n != node && servers.Has(n) }
		safe := count(current, func(n string) bool { return others(n) && r.IsCurrent(n) })
		var drop bool
		if servers.Has(node) {
			drop = node != r.Owner && safe >= Copies
		} else {
			// Dropping down to one placed copy is Survive's decision, because it lowers the copies that a write needs.
			drop = count(r.Nodes, others) >= 2 && (r.Stamp == 0 || safe >= 2 || (safe == 1 && !r.IsCurrent(node)))
		}
		if next, err := r.Unplace(node); drop && err == nil && !r.Unverified {
			return next
		}
	}
	return r
}

// byExpendability orders the placed nodes: former members, then copies that are behind, then the fullest disks.
func byExpendability(r record.Record, servers Servers, current []string) []string {
	return slices.SortedStableFunc(slices.Values(r.Nodes), func(a, b string) int {
		x, hasX := servers.Find(a)
		y, hasY := servers.Find(b)
		return cmp.Or(before(!hasX, !hasY), before(!slices.Contains(current, a), !slices.Contains(current, b)), cmp.Compare(x.RoomBytes, y.RoomBytes))
	})
}

// Survive lets a volume go on with the copy on node when all its other nodes have left the site, as after
// `atoll member recover`. It does so only if that copy has every acknowledged write; the rest is a person's decision.
func Survive(r record.Record, servers Servers, node string, marks record.Marks) record.Record {
	if !r.Placed(node) || len(r.Nodes) == 1 || !servers.Has(node) || count(r.Nodes, servers.Has) > 1 {
		return r
	}
	if next, survival := r.Recover(node, marks); survival == record.Complete {
		return next
	}
	return r
}

// Owner chooses the owner of a volume that no pod asks for. A mounted volume stays with a silent owner, whose pod may
// be writing. So does one that no other server could open: a till that goes on with one copy must not be fenced.
func Owner(r record.Record, mounted bool, servers Servers) string {
	owner, member := servers.Find(r.Owner)
	if owner.Liveness == Up || (mounted && owner.Liveness == Silent) || (member && len(missing(r, servers)) > 0) {
		return r.Owner
	}
	up := slices.DeleteFunc(slices.Clone(servers), func(s Server) bool { return s.Liveness != Up })
	if len(up) == 0 {
		return r.Owner
	}
	return slices.MinFunc(up, func(a, b Server) int {
		return cmp.Or(before(r.IsCurrent(a.Name), r.IsCurrent(b.Name)), before(r.Placed(a.Name), r.Placed(b.Name)), cmp.Compare(a.Name, b.Name))
	}).Name
}

// CheckTakeover says why node may not take a volume from its owner now, or returns nil.
func CheckTakeover(r record.Record, mounted bool, servers Servers, node string) error {
	if r.Owner == node {
		return nil
	}
	if mounted && servers.Up(r.Owner) {
		return remedy.Wrap(api.Errorf(api.ErrInUse, "the volume is mounted on node %s", r.Owner),
			"wait until the pod there has ended; to share the volume, delete this pod, and let the default scheduler place the next one")
	}
	if owner, _ := servers.Find(r.Owner); mounted && owner.Liveness == Silent {
		return remedy.Wrap(api.Errorf(api.ErrInUse, "the volume is mounted on node %s, which is silent and may still serve it", r.Owner),
			"wait for the failover, or switch that node on; if it is lost for good, run `atoll member remove %s`", r.Owner)
	}
	if nodes := missing(r, servers); len(nodes) > 0 && !r.IsCurrent(node) && servers.Has(r.Owner) {
		return remedy.Wrap(&record.MissingError{Nodes: nodes}, "switch %s on; if that is impossible, `atoll volume list` shows what is left", strings.Join(nodes, " or "))
	}
	return nil
}

// missing returns the nodes with a current copy if none of them is up.
func missing(r record.Record, servers Servers) []string {
	if r.Unverified || slices.ContainsFunc(r.Current, servers.Up) {
		return nil
	}
	return r.Current
}

func count(nodes []string, match func(string) bool) (n int) {
	for _, node := range nodes {
		if match(node) {
			n++
		}
	}
	return n
}

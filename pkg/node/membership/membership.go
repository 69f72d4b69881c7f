// Package membership interprets the state of the datastore cluster for a server: with which members to start, when to
// rejoin as a new member, which members are alive, and whether this server leads.
package membership

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/members"
	"github.com/atollhq/atoll/pkg/status"
)

// Bootstrap returns the members with which a datastore without data starts. seen are all servers of the site that this
// one has ever seen. A server that has run before has lost its data and must not restart as the same member: it asks to
// join, and learns that its ID is taken.
func Bootstrap(m formation.Membership, seen []formation.Place) datastore.Bootstrap {
	b := datastore.Bootstrap{ClusterID: m.Group, Join: m.Joined}
	members := m.Members
	if m.Lived {
		for _, place := range seen {
			if !slices.ContainsFunc(members, func(member forming.Member) bool { return member.Box == place.Box }) {
				members = append(slices.Clip(members), forming.Member{Box: place.Box, Name: place.Name})
			}
		}
		b.Join = b.Join || len(members) > 1
	}
	for _, member := range members {
		b.Members = append(b.Members, &etcdserverpb.Member{ID: identity.MemberID(member.Box), Name: member.Name, PeerURLs: []string{formation.PeerURL(member.Box)}})
	}
	return b
}

// Voters returns how many servers may vote at a site whose token is for tokenServers. A site of one may grow to three.
// That needs no confirmation, because package members promotes no second voter before a third server has caught up.
func Voters(tokenServers int) int { return max(3, tokenServers) }

// MustRejoin reports whether the datastore's exit error means that this server can only return as a new member: it was
// removed, or it lost data that it had acknowledged. A joining server may be ahead of the news of its membership, so
// ErrNotMember counts only after several attempts.
func MustRejoin(err error, attempt int) bool {
	switch {
	case errors.Is(err, group.ErrRemoved):
		return true
	case errors.Is(err, datastore.ErrNotMember):
		return attempt >= 10
	}
	return errors.Is(err, datastore.ErrUsedID) && !errors.Is(err, datastore.ErrDamaged) // a damaged datastore may still be rescued
}

// View converts the Raft status to the view that package members decides on.
func View(g group.Status) members.View {
	// Once a leader has been in place for a while, the last entry is of its term.
	v := members.View{Self: g.ID, Leader: g.Leader, Peers: map[uint64]members.Peer{}, Voters: g.Voters, Committed: forming.Entry{Term: g.Term, Index: g.Committed}}
	if g.Leader != g.ID { // the leader may have acknowledged entries that this follower does not yet know to be committed
		v.Committed.Index = g.Index
	}
	for _, p := range g.Peers {
		v.Peers[p.ID] = members.Peer{Heard: p.Heard, Behind: g.Index - min(g.Index, p.Match)}
	}
	return v
}

// Servers describes the members for the status page, as the member with status g sees them.
func Servers(list []*etcdserverpb.Member, g group.Status) []status.Server {
	var out []status.Server
	for _, m := range list {
		server := status.Server{ID: fmt.Sprintf("%x", m.ID), Box: formation.BoxOf(m.PeerURLs), Name: m.Name, Role: "voter", Leader: m.ID == g.Leader, Here: m.ID == g.ID}
		if m.IsLearner {
			server.Role = "learner"
		}
		switch {
		case server.Here:
			server.State = "alive"
		case g.Leader == g.ID || server.Leader: // a follower hears the leader only
			server.State = "silent"
			for _, p := range g.Peers {
				if p.ID == m.ID && p.Reachable {
					server.State = "alive"
				}
			}
		default:
			server.State = "unknown"
		}
		out = append(out, server)
	}
	return out
}

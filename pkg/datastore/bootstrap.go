package datastore

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/internal/remedy"
)

// MaxVoters bounds a group. Five voters live through the loss of two; more would only make every write slower.
const MaxVoters = 5

// Bootstrap says with whom a member begins when it has no state yet. Once it has state, this is not looked at again.
type Bootstrap struct {
	ClusterID uint64
	Members   []*etcdserverpb.Member // all first voters, with ids and peer URLs; for a joiner those that it may ask
	Join      bool                   // the group exists: ask Members for the ids, and wait for the leader
}

// ParseCluster reads name=address,name=address into the first members of a group. The ids follow from names, addresses and token, so that
// all members that are given the same words come to the same ids. tls chooses the scheme of addresses that have none.
// Errors carry a remedy.
func ParseCluster(words, token string, tls bool) (clusterID uint64, members []*etcdserverpb.Member, err error) {
	const example = "write it like n1=192.168.1.11:2380,n2=192.168.1.12:2380,n3=192.168.1.13:2380"
	addresses := map[string]bool{}
	for word := range strings.SplitSeq(words, ",") {
		name, address, found := strings.Cut(strings.TrimSpace(word), "=")
		if !found || name == "" {
			return 0, nil, remedy.Wrap(fmt.Errorf("%q in the initial cluster is not name=address", word), example)
		}
		peer, err := ParseURL(address, tls)
		if err != nil {
			return 0, nil, remedy.Wrap(fmt.Errorf("address of %s in the initial cluster: %w", name, err), example)
		}
		if addresses[peer] {
			return 0, nil, remedy.Wrap(fmt.Errorf("address %s is twice in the initial cluster", peer), "give each member its own address")
		}
		addresses[peer] = true
		i := slices.IndexFunc(members, func(m *etcdserverpb.Member) bool { return m.Name == name })
		if i >= 0 {
			return 0, nil, remedy.Wrap(fmt.Errorf("name %s is twice in the initial cluster", name), "give each member its own name")
		}
		members = append(members, &etcdserverpb.Member{ID: idOf("member", token, name, peer), Name: name, PeerURLs: []string{peer}})
	}
	if len(members) > MaxVoters {
		return 0, nil, remedy.Wrap(fmt.Errorf("%d members in the initial cluster, at most %d can vote", len(members), MaxVoters), "name three members")
	}
	slices.SortFunc(members, func(a, b *etcdserverpb.Member) int { return cmp.Compare(a.ID, b.ID) })
	parts := []string{"cluster", token}
	for _, m := range members {
		parts = append(parts, m.Name, m.PeerURLs[0])
	}
	return idOf(parts...), members, nil
}

// ParseURL reads host:port, or a URL of it, and returns the URL.
func ParseURL(address string, tls bool) (string, error) {
	if !strings.Contains(address, "://") {
		address = map[bool]string{true: "https://", false: "http://"}[tls] + address
	}
	u, err := url.Parse(address)
	if err != nil {
		return "", err
	}
	if u.Scheme != "http" && u.Scheme != "https" {
		return "", fmt.Errorf("%s: the scheme is http or https", address)
	}
	if tls != (u.Scheme == "https") {
		return "", fmt.Errorf("%s: with certificates the scheme is https, without them http", address)
	}
	if _, _, err := net.SplitHostPort(u.Host); err != nil {
		return "", fmt.Errorf("%s: %w", address, err)
	}
	return u.Scheme + "://" + u.Host, nil
}

// hostOf is the host:port of a member's URL.
func hostOf(address string) string {
	if _, rest, found := strings.Cut(address, "://"); found {
		return rest
	}
	return address
}

// idOf makes an id of words; never zero, which means nobody.
func idOf(words ...string) uint64 {
	h := sha256.New()
	for _, w := range words {
		_ = binary.Write(h, binary.BigEndian, uint32(len(w)))
		h.Write([]byte(w))
	}
	return max(1, binary.BigEndian.Uint64(h.Sum(nil)))
}

// randomID makes an id that nobody has.
func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return max(1, binary.BigEndian.Uint64(b[:]))
}

// alone is the bootstrap of a group of one. Two of them are never the same group, whatever their names.
func alone(name, peerURL string) Bootstrap {
	m := &etcdserverpb.Member{ID: randomID(), Name: name}
	if peerURL != "" {
		m.PeerURLs = []string{peerURL}
	}
	return Bootstrap{ClusterID: randomID(), Members: []*etcdserverpb.Member{m}}
}

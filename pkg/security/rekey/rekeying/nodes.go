package rekeying

import (
	"context"
	"net/http"

	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/security/rekey"
)

const peerPath = "/v1-atoll/rekey"

// nodes implements rekey.Nodes.
type nodes struct {
	self    string
	disk    *rekey.Disk
	lan     *http.Client
	network *peers.Network
}

func (n nodes) Describe(ctx context.Context, node contract.Member) (d rekey.Description, err error) {
	if node.Key == n.self {
		return n.disk.Describe()
	}
	err = n.call(ctx, node, http.MethodGet, nil, &d)
	return d, err
}

func (n nodes) Stage(ctx context.Context, node contract.Member, d rekey.Delivery) error {
	if node.Key == n.self {
		return n.disk.Stage(d)
	}
	return n.call(ctx, node, http.MethodPost, d, &struct{}{})
}

// call addresses a server by its key. peers.Routes would look up the name, which another member can take.
func (n nodes) call(ctx context.Context, node contract.Member, method string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if node.Agent {
		agent := n.network.PodClient(node.Name, peers.PodServers)
		return rekey.Call(ctx, agent.HTTP, method, agent.URL(peerPath), in, out)
	}
	return rekey.Call(ctx, n.lan, method, formation.PathOn(node.Key, peerPath), in, out)
}

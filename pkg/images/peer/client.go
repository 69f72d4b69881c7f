package peer

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/atollhq/atoll/pkg/images/store"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// Client calls other nodes with one certificate.
type Client struct {
	Peers *peers.Network
	As    peers.Callers // PodNodes or PodServers
}

func (c *Client) to(node string) peers.Client { return c.Peers.PodClient(node, c.As) }

// Worker returns a node as the leader sees it. The client must present a server's certificate.
func (c *Client) Worker(node string) Worker { return remote{c.to(node), node} }

type remote struct {
	client peers.Client
	node   string
}

func (r remote) Assign(ctx context.Context, a Assignment) (states States, err error) {
	err = r.client.Call(ctx, http.MethodPut, "/v1/assignment", a, &states)
	return states, err
}

func (r remote) MakeRoom(ctx context.Context, d store.Demand) error {
	return r.client.Call(ctx, http.MethodPost, "/v1/room", d, &struct{}{})
}

func (r remote) Pull(ctx context.Context, p Pull, progress func(doneBytes, totalBytes int64)) error {
	body, err := r.client.Open(ctx, http.MethodPost, "/v1/pulls", p)
	if err != nil {
		return err
	}
	defer body.Close()
	lines := bufio.NewScanner(body) // bounds each line
	for lines.Scan() {
		var e pullEvent
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return fmt.Errorf("follow the pull on node %s: %w", r.node, err)
		}
		if e.Ended {
			return e.Problem.Err()
		}
		progress(e.DoneBytes, e.TotalBytes)
	}
	return fmt.Errorf("follow the pull on node %s: %w", r.node, cmp.Or(lines.Err(), io.ErrUnexpectedEOF))
}

package devices

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/status"
)

// SocketPath is where a server's local socket answers with Service.List.
const SocketPath = "/v1/devices"

// Ask returns the twins from the server behind a socket.
func Ask(ctx context.Context, socket string) (twins []Twin, err error) {
	client := status.Client(socket)
	client.Timeout = 15 * time.Second
	defer client.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://atoll"+SocketPath, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("ask the node for its devices: %w", errors.Unwrap(err)),
			"run the command with sudo on a server; `sudo atoll status` says whether atoll runs")
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode == http.StatusOK {
		err = json.NewDecoder(response.Body).Decode(&twins)
		return twins, err
	}
	var problem peers.Problem
	if json.NewDecoder(response.Body).Decode(&problem) != nil || problem.Text == "" {
		return nil, remedy.Wrap(fmt.Errorf("the node answers %s", response.Status), "restart atoll, which runs an older version than this command")
	}
	return nil, problem.Err()
}

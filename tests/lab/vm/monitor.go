package vm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
)

type qmpRequest struct {
	Execute   string            `json:"execute"`
	Arguments map[string]string `json:"arguments,omitempty"`
}

type qmpReply struct {
	Return json.RawMessage
	Error  *struct{ Desc string }
}

// Monitor runs a command of QEMU's monitor, such as "device_del stick" or "set_link eth0 off", and returns its output.
// socket is the Machine.Monitor of a running machine.
func Monitor(ctx context.Context, socket, command string) (string, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return "", fmt.Errorf("connect to the monitor: %w", err)
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	replies := json.NewDecoder(conn)
	var reply qmpReply
	for _, request := range []qmpRequest{
		{Execute: "qmp_capabilities"},
		{Execute: "human-monitor-command", Arguments: map[string]string{"command-line": command}},
	} {
		err := json.NewEncoder(conn).Encode(request)
		for reply = (qmpReply{}); err == nil && reply.Return == nil; { // skips the greeting and events
			if err = replies.Decode(&reply); reply.Error != nil {
				err = errors.New(reply.Error.Desc)
			}
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", command, err)
		}
	}
	var out string
	if err := json.Unmarshal(reply.Return, &out); err != nil {
		return "", fmt.Errorf("%s: %w", command, err)
	}
	if strings.HasPrefix(out, "Error") || strings.HasPrefix(out, "unknown command") {
		return "", fmt.Errorf("%s: %s", command, strings.TrimSpace(out))
	}
	return out, nil
}

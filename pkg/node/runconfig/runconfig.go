// Package runconfig lets commands read a running node's settings from the status socket. A command cannot derive
// settings that only the service was given.
package runconfig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"syscall"
	"time"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/status"
)

// Path is the route on the status socket.
const Path = "/v1-atoll/settings"

// Settings are the values that commands need.
type Settings struct {
	DataDir            string   `json:"dataDir"`
	SnapshotDir        string   `json:"snapshotDir"`
	SnapshotRecipients []string `json:"snapshotRecipients,omitempty"`
}

// Handler serves the settings in cfg.
func Handler(cfg config.Config) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(Settings{DataDir: cfg.DataDir, SnapshotDir: cfg.SnapshotPath(), SnapshotRecipients: cfg.SnapshotRecipients})
	})
}

// Ask returns the settings of the node behind the status socket. Errors: status.ErrNotRunning.
func Ask(ctx context.Context, socket string) (s Settings, err error) {
	client := status.Client(socket)
	client.Timeout = 5 * time.Second
	defer client.CloseIdleConnections()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://atoll"+Path, nil)
	if err != nil {
		return s, err
	}
	response, err := client.Do(r)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return s, status.ErrNotRunning
	}
	if err != nil {
		return s, fmt.Errorf("ask the node for its settings: %w", err)
	}
	defer response.Body.Close()
	err = json.NewDecoder(io.LimitReader(response.Body, 64<<10)).Decode(&s)
	if err == nil && s.DataDir == "" { // an older node answers unknown paths with another document
		err = errors.New("the node does not report its settings")
	}
	return s, err
}

// Package hostupdate updates the operating system of a site's nodes, one node at a time.
//
// Each node has a Host, which runs the command from the node's own configuration. The datastore's leader has the
// Coordinator, whose record is in a ConfigMap, so that the next leader continues after a reboot or a power cut. A phase
// is stored before its action, and every action can be repeated. Cordons follow from the record.
package hostupdate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"sync"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	// PeerPath takes a Request from a server.
	PeerPath = "/v1-atoll/host-update"
	// RebootFile exists while the system asks for a reboot.
	RebootFile = "/run/reboot-required"

	format versioned.Format = 1
	// maxAttempts lets a command repair what a power cut has interrupted, but not reboot its host for ever.
	maxAttempts     = 2
	maxRequestBytes = 4 << 10
)

// Request asks a node for its Status, after an optional action.
type Request struct {
	ID  string `json:"id"`
	Run bool   `json:"run,omitempty"` // unless the command runs or has ended for this ID
	// Reboot is the Status.Boot to end, so that a late request does not reboot the host again.
	Reboot string `json:"reboot,omitempty"`
}

// Status is a node's part in an update.
type Status struct {
	Configured    bool   `json:"configured"`
	Boot          string `json:"boot"`
	Running       bool   `json:"running,omitempty"` // perhaps for an earlier update
	Done          bool   `json:"done,omitempty"`
	RebootPending bool   `json:"rebootPending,omitempty"`
	Rebooting     bool   `json:"rebooting,omitempty"` // also while a new kernel is on trial
	Failure       string `json:"failure,omitempty"`
}

// Host runs one node's command and reboot. Neither ends with atoll, because a killed package manager breaks the host.
type Host struct {
	Command                           string
	StateFile, LogFile, RebootFile    string
	KernelTrialFile, KernelFailedFile string // see package hosts
	Boot                              func() string
	RebootCommand                     func() ([]string, error)
	OlderRuncPods                     func() int // may be nil
	Log                               *slog.Logger

	mu                 sync.Mutex
	last               *attempt // nil until StateFile is read
	running, rebooting bool
}

// attempt is the content of StateFile.
type attempt struct {
	ID      string `json:"id"`
	Number  int    `json:"number"`
	Boot    string `json:"boot,omitempty"` // in which the command started
	PID     int    `json:"pid,omitempty"`
	Process string `json:"process,omitempty"` // see identify
	Done    bool   `json:"done,omitempty"`
	Failure string `json:"failure,omitempty"`
}

// ServeHTTP serves PeerPath.
func (h *Host) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request Request
	if err := json.NewDecoder(io.LimitReader(r.Body, maxRequestBytes)).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_ = json.NewEncoder(w).Encode(h.Do(r.Context(), request)) // the leader asks again
}

// RebootPending reports whether the system asks for a reboot, or a reboot would move pods to this release's runc.
func (h *Host) RebootPending() bool { return exists(h.RebootFile) || h.olderRuncPods() > 0 }

func (h *Host) olderRuncPods() int {
	if h.OlderRuncPods == nil {
		return 0
	}
	return h.OlderRuncPods()
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// Do begins what a request asks for, and does not wait for the result.
func (h *Host) Do(ctx context.Context, r Request) Status {
	if h.Command == "" {
		return Status{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	s := Status{Configured: true, Boot: h.Boot(), RebootPending: h.RebootPending()}
	if err := h.load(); err != nil {
		s.Failure = fmt.Sprintf("read %s: %v; delete the file", h.StateFile, err)
		return s
	}
	orphan := h.last.Process != "" && identify(h.last.PID) == h.last.Process
	onTrial := exists(h.KernelTrialFile)
	var err error
	switch ours := h.last.ID == r.ID; {
	case h.running || h.rebooting || onTrial || orphan || (ours && h.last.Failure != ""):
	case ours && h.last.Done && h.last.Boot != s.Boot && exists(h.KernelFailedFile):
		err = h.fallback()
	case r.Run && !(ours && h.last.Done):
		err = h.run(context.WithoutCancel(ctx), r.ID)
	case r.Reboot != "" && r.Reboot == s.Boot && ours && h.last.Done:
		err = h.reboot(context.WithoutCancel(ctx))
	}
	if err != nil {
		h.finish(err)
	}
	if s.Running, s.Rebooting = h.running || orphan, h.rebooting || onTrial; h.last.ID == r.ID {
		s.Done, s.Failure = h.last.Done, h.last.Failure
	}
	return s
}

// fallback returns the reason why the node runs its previous kernel.
func (h *Host) fallback() error {
	cause, err := os.ReadFile(h.KernelFailedFile)
	if err != nil {
		return err
	}
	return fmt.Errorf("%.300s", bytes.TrimSpace(cause))
}

// finish records the result. The caller holds mu.
func (h *Host) finish(result error) {
	if h.last.Done = result == nil; result != nil {
		h.last.Failure = result.Error()
		h.Log.Error("host update failed", "err", result)
	}
	if err := h.save(); err != nil {
		h.Log.Warn("the result of the host update is not stored", "err", err)
	}
}

func (h *Host) load() error {
	if h.last != nil {
		return nil
	}
	var last attempt
	data, err := os.ReadFile(h.StateFile)
	if err == nil {
		err = decode(data, &last)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	h.last = &last
	return nil
}

func (h *Host) save() error {
	data, err := format.Marshal(h.last)
	if err != nil {
		return err
	}
	return atomicfile.Write(h.StateFile, data, 0o600)
}

func decode(data []byte, into any) error {
	if err := format.Check("the record of a host update", data); err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

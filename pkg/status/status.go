// Package status says in plain words whether a node can do its work, and if not, why and what to do.
//
// The running node serves its Report on a Unix socket that only root may open; `atoll status` reads it. Causes come before what
// follows from them: the list of problems is in the order in which a person should look at them.
package status

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
)

// Severity of a problem.
type Severity string

// Severities. A node with a Failing problem is not healthy; a Degraded one works but needs attention; a Note is for information.
const (
	Failing  Severity = "failing"
	Degraded Severity = "degraded"
	Note     Severity = "note"
)

// Problem is one thing that a person may want to do something about.
type Problem struct {
	Severity Severity `json:"severity"`
	Text     string   `json:"text"`
	Remedy   string   `json:"remedy,omitempty"`
}

// FromError makes a problem of an error and its remedy.
func FromError(s Severity, err error) Problem {
	return Problem{Severity: s, Text: err.Error(), Remedy: remedy.Of(err)}
}

// Pods counts the pods of this node.
type Pods struct {
	Running  int      `json:"running"`
	Waiting  int      `json:"waiting"`
	Failed   int      `json:"failed"`
	NotReady []string `json:"notReady,omitempty"` // namespace/name, at most ten
}

// Manifest tells how one file of the manifests is doing.
type Manifest struct {
	Path     string    `json:"path"`  // below the folder of manifests; packaged/NAME for those of the program
	State    string    `json:"state"` // as package deploy names them
	Objects  int       `json:"objects"`
	Since    time.Time `json:"since"`
	Warnings []string  `json:"warnings,omitempty"`
}

// Server is one server of the site, as this node knows it.
type Server struct {
	ID     string `json:"id"`  // of the datastore's member
	Box    string `json:"box"` // fingerprint of its key
	Name   string `json:"name"`
	Role   string `json:"role"` // voter or learner
	Leader bool   `json:"leader"`
	Here   bool   `json:"here"`
	State  string `json:"state"` // alive, silent, or unknown: of the others only the leader knows
	// Version of atoll, as the box last said it; empty while the API does not answer.
	Version string `json:"version,omitempty"`
}

// Shared is the address of the LAN that always leads to a living server.
type Shared struct {
	Address string `json:"address"` // empty while the site looks for one
	Here    bool   `json:"here"`    // this node answers for it
}

// Clock is what is known of this machine's clock; what a person should do about it is among the problems.
type Clock struct {
	Known         bool      `json:"known"`         // somebody else's time was heard
	OffsetSeconds float64   `json:"offsetSeconds"` // to be added to this clock
	Agree         []string  `json:"agree,omitempty"`
	Disagree      []string  `json:"disagree,omitempty"`
	At            time.Time `json:"at"`
	Steps         int       `json:"steps,omitempty"` // how many times atoll has set it
}

// Report is what `atoll status -o json` prints. Its fields are a promise.
type Report struct {
	Node       string       `json:"node"`
	Role       string       `json:"role"`
	Version    string       `json:"version"`
	Address    string       `json:"address"`
	Since      time.Time    `json:"since"` // of the process
	Now        time.Time    `json:"now"`
	Healthy    bool         `json:"healthy"`
	Summary    string       `json:"summary"`
	Problems   []Problem    `json:"problems,omitempty"`
	Components []run.Status `json:"components"`
	Pods       *Pods        `json:"pods,omitempty"`      // nil when the API does not answer
	Servers    []Server     `json:"servers,omitempty"`   // of the site, as a server knows them
	Shared     *Shared      `json:"shared,omitempty"`    // nil without one
	Clock      *Clock       `json:"clock,omitempty"`     // nil before the first look at it
	Manifests  []Manifest   `json:"manifests,omitempty"` // of a server; what is wrong with them is among the problems
	Down       []Workload   `json:"down,omitempty"`      // at most twenty; they do not make the node unhealthy
	Trade      *Trade       `json:"trade,omitempty"`     // of a server; like Down, it is about the site
}

// Conclude sorts the problems, worst first, and fills Healthy and Summary from them and from the workloads that are down.
func (r *Report) Conclude() {
	worstFirst(r.Problems)
	failing, degraded := 0, len(r.Down)
	for _, p := range r.Problems {
		switch p.Severity {
		case Failing:
			failing++
		case Degraded:
			degraded++
		case Note:
		}
	}
	if r.Trade.needsAttention() {
		degraded++
	}
	r.Healthy = failing == 0
	switch {
	case failing > 0:
		r.Summary = "this node is not healthy"
	case degraded > 0:
		r.Summary = "this node is running, but there are problems that need attention"
	default:
		r.Summary = "this node works"
	}
}

// New returns the component that serves reports on the socket; collect makes one and must return within a few seconds. more, which may be nil,
// answers everything else: what only root on this machine may ask of the running node.
func New(socket string, collect func(context.Context) Report, more http.Handler, log *slog.Logger) run.Component {
	return run.Func("status", func(ctx context.Context, ready func()) error {
		if err := os.MkdirAll(filepath.Dir(socket), 0o711); err != nil {
			return err
		}
		if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		l, err := (&net.ListenConfig{}).Listen(ctx, "unix", socket)
		if err != nil {
			return fmt.Errorf("listen on status socket: %w", err)
		}
		if err := os.Chmod(socket, 0o600); err != nil {
			l.Close()
			return err
		}
		mux := http.NewServeMux()
		mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if err := json.NewEncoder(w).Encode(collect(r.Context())); err != nil {
				log.Debug("status not sent", "err", err)
			}
		})
		if more != nil {
			mux.Handle("/", more)
		}
		server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 5 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 8 << 10}
		go func() {
			<-ctx.Done()
			_ = server.Close()
		}()
		ready()
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
}

// ErrNotRunning means that nobody answers on the socket.
var ErrNotRunning = errors.New("atoll is not running on this machine")

// Client reaches the node behind the socket, whatever the host in a URL.
func Client(socket string) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", socket)
		},
	}}
}

// Ask returns the report of the node behind the socket. Errors: ErrNotRunning.
func Ask(ctx context.Context, socket string) (Report, error) {
	client := Client(socket)
	client.Timeout = 15 * time.Second
	defer client.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://atoll/v1/status", nil)
	if err != nil {
		return Report{}, err
	}
	resp, err := client.Do(req)
	service := config.InstalledService(config.ServiceFile)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return Report{}, remedy.Wrap(errors.New("only root may read the status of a node"), "use `sudo atoll status`")
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return Report{}, remedy.Wrap(ErrNotRunning, "start it with `%s`; `%s` shows why it stopped", service.To("start"), service.Log())
	case err != nil:
		return Report{}, remedy.Wrap(fmt.Errorf("ask the node for its status: %w", err), "the process may be stuck; `%s` leaves pods running", service.To("restart"))
	}
	defer resp.Body.Close()
	var r Report
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&r); err != nil {
		return Report{}, fmt.Errorf("read the status: %w", err)
	}
	return r, nil
}

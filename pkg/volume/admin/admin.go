// Package admin carries the `atoll volume` commands to the running server, over the socket that only root may open.
package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/status"
)

// Path is where Handler is served.
const Path = "/v1/volumes/"

const (
	gatePath       = "upgrade-gate"
	gateTimeout    = 10 * time.Second
	maxAnswerBytes = 8 << 20
)

// ErrNoVolumes means that the node has no replicated volumes to ask about.
var ErrNoVolumes = errors.New("this node does not manage replicated volumes")

// Action is something that a person can have done to a volume.
type Action string

// The actions.
const (
	Reset   Action = "reset"
	Recover Action = "recover"
	Repair  Action = "repair"
	Scrub   Action = "scrub"
	Delete  Action = "delete"
)

// Volumes is the server's side.
type Volumes interface {
	Inspect(ctx context.Context) ([]api.Volume, error)
	Reset(ctx context.Context, id string, source *api.Source) error
	Recover(ctx context.Context, id string) (node string, err error)
	Repair(ctx context.Context, id string) error
	Scrub(ctx context.Context, id string) error
	Discard(ctx context.Context, id string) error
	UpgradeGate(ctx context.Context) (reason string)
}

type problem struct {
	Detail string `json:"detail"`
	Remedy string `json:"remedy,omitempty"`
}

// Handler serves Path.
func Handler(volumes Volumes) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+Path+"{$}", func(w http.ResponseWriter, r *http.Request) {
		list, err := volumes.Inspect(r.Context())
		answer(w, append([]api.Volume{}, list...), err)
	})
	mux.HandleFunc("GET "+Path+gatePath, func(w http.ResponseWriter, r *http.Request) { answer(w, volumes.UpgradeGate(r.Context()), nil) })
	mux.HandleFunc("POST "+Path+"{id}/{action}", func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch ctx, id := r.Context(), r.PathValue("id"); Action(r.PathValue("action")) {
		case Reset:
			err = volumes.Reset(ctx, id, nil)
		case Recover:
			_, err = volumes.Recover(ctx, id)
		case Repair:
			err = volumes.Repair(ctx, id)
		case Scrub:
			err = volumes.Scrub(ctx, id)
		case Delete:
			err = volumes.Discard(ctx, id)
		default:
			err = errors.New("the running version of atoll does not know this command")
		}
		answer(w, struct{}{}, err)
	})
	return mux
}

func answer(w http.ResponseWriter, body any, err error) {
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusConflict)
		body = problem{Detail: err.Error(), Remedy: remedy.Of(err)}
	}
	_ = json.NewEncoder(w).Encode(body) // the client notices a short answer
}

// Client asks the server behind a status socket.
type Client struct{ Socket string }

// List returns the site's replicated volumes. Errors: ErrNoVolumes, status.ErrNotRunning.
func (c Client) List(ctx context.Context) (volumes []api.Volume, err error) {
	err = c.call(ctx, http.MethodGet, "", &volumes)
	return volumes, err
}

// Do carries out an action on the volume with this ID. Only ctx limits how long that takes.
func (c Client) Do(ctx context.Context, action Action, id string) error {
	return c.call(ctx, http.MethodPost, url.PathEscape(id)+"/"+string(action), &struct{}{})
}

// UpgradeGate says why the next node should not be upgraded yet, or returns "".
func (c Client) UpgradeGate(ctx context.Context) (reason string) {
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	// The upgrade itself waits for a server that does not answer, and an older release has no volumes.
	_ = c.call(ctx, http.MethodGet, gatePath, &reason)
	return reason
}

func (c Client) call(ctx context.Context, method, path string, into any) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://atoll"+Path+path, nil)
	if err != nil {
		return err
	}
	client := status.Client(c.Socket)
	defer client.CloseIdleConnections()
	if method == http.MethodPost {
		client.Timeout = 0 // a scrub can take hours
	}
	response, err := client.Do(request)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return remedy.Wrap(errors.New("only root may manage volumes"), "use sudo")
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return remedy.Wrap(status.ErrNotRunning, "run this on a server of the site; `atoll status` shows how to start this one")
	case err != nil:
		return remedy.Wrap(fmt.Errorf("ask the server about its volumes: %w", err), "`atoll status` shows what it is waiting for")
	}
	defer response.Body.Close()
	body := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes))
	if response.StatusCode == http.StatusOK {
		return body.Decode(into)
	}
	var p problem
	if response.StatusCode != http.StatusConflict || body.Decode(&p) != nil {
		return remedy.Wrap(ErrNoVolumes, "run this on a server that has started; a site with an external datastore has no replicated volumes")
	}
	if p.Remedy == "" {
		return errors.New(p.Detail)
	}
	return remedy.Wrap(errors.New(p.Detail), "%s", p.Remedy)
}

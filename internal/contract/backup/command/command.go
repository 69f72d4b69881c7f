// Package command carries requests about backups from the command line to a server, also through the hub, and from there
// to the leader.
package command

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
)

// Path takes a Request by POST, on a server's status socket and from the other servers.
const Path = "/v1-atoll/backups"

// Operations.
const (
	Now     = "now"
	List    = "list"
	Verify  = "verify"
	Restore = "restore" // into a new claim
	Open    = "open"    // api.Backups.Open
	Choose  = "choose"  // between a survivor's copies and a newer backup

	Replace  = "replace"  // begins a Replacement with a backup
	Undo     = "undo"     // cancels a claim's Replacement, or begins one with the content that the last has set aside
	Discard  = "discard"  // deletes what the Replacements of a claim have set aside
	Restores = "restores" // lists the Replacements
)

// Request is one operation with its arguments.
type Request struct {
	Operation string `json:"operation"`
	Backup    string `json:"backup,omitempty"` // empty is the newest

	// The claim. Restore creates the claim To in its namespace.
	Namespace string `json:"namespace,omitempty"`
	Claim     string `json:"claim,omitempty"`
	To        string `json:"to,omitempty"`
	Class     string `json:"class,omitempty"` // of To

	// ID is the caller's name for a new Replacement, which makes the request repeatable. For Restores it selects one.
	ID string `json:"id,omitempty"`
	// Of is the ID of the Replacement that Undo is meant for, as a dry run has found it.
	Of     string `json:"of,omitempty"`
	DryRun bool   `json:"dryRun,omitempty"`

	// Choose.
	Use survivor.Choice `json:"use,omitempty"`

	// Open.
	Name     string    `json:"name,omitempty"`
	Ticket   []byte    `json:"ticket,omitempty"`
	NotAfter time.Time `json:"notAfter,omitzero"`
}

// Response is the result of an operation.
type Response struct {
	Backups      []Backup            `json:"backups,omitempty"` // newest first
	Replacements []Replacement       `json:"replacements,omitempty"`
	Contents     *api.BackupContents `json:"contents,omitempty"`
	Problem      *api.Problem        `json:"problem,omitempty"` // the operation failed
}

// Backup is what `atoll backup list -o json` prints. Its fields are a promise.
type Backup struct {
	Name  string    `json:"name"`
	Time  time.Time `json:"time"`
	Parts []Part    `json:"parts"`
	// Problem says why the backup cannot be read.
	Problem string `json:"problem,omitempty"`
}

// The names of the parts that are no claims.
const (
	SnapshotPart   = "snapshot"
	AttachmentPart = "attachment"
)

// Part is a claim, the site's snapshot, or the objects that the fleet agent has exported.
type Part struct {
	Name      string    `json:"name"` // NAMESPACE/CLAIM, "snapshot" or "attachment"
	Taken     time.Time `json:"taken"`
	SizeBytes int64     `json:"sizeBytes"`
	DataBytes int64     `json:"dataBytes"` // without blocks of zeros
	// AddedBytes is what was uploaded for the part when it was taken.
	AddedBytes int64 `json:"addedBytes"`
	// Problem is the damage that a verification has found.
	Problem string `json:"problem,omitempty"`
}

// ProblemOf converts an error for the wire or the datastore; nil stays nil.
func ProblemOf(err error) *api.Problem {
	if err == nil {
		return nil
	}
	return &api.Problem{Cause: err.Error(), Remedy: remedy.Of(err)}
}

// ErrorOf reverses ProblemOf.
func ErrorOf(p *api.Problem) error {
	switch {
	case p == nil:
		return nil
	case p.Remedy == "":
		return errors.New(p.Cause)
	}
	return remedy.Wrap(errors.New(p.Cause), "%s", p.Remedy)
}

const (
	maxRequestBytes  = 128 << 10
	maxResponseBytes = 64 << 20
)

// ErrUnreachable means that the server did not answer, or stopped before it had.
var ErrUnreachable = errors.New("the server does not answer")

// Send runs a request on the server at a base URL, for as long as that takes.
func Send(ctx context.Context, client *http.Client, base string, request Request) (Response, error) {
	var response Response
	body, err := json.Marshal(request)
	if err != nil {
		return response, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, base+Path, bytes.NewReader(body))
	if err != nil {
		return response, err
	}
	answer, err := client.Do(r)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return response, fmt.Errorf("%w: %w", ErrUnreachable, wrapped.Err)
	} else if err != nil {
		return response, err
	}
	defer func() { _ = answer.Body.Close() }()
	if answer.StatusCode != http.StatusOK {
		return response, remedy.Wrap(fmt.Errorf("the server answers %s", answer.Status), "bring all servers to this version of atoll")
	}
	if err := json.NewDecoder(io.LimitReader(answer.Body, maxResponseBytes)).Decode(&response); err != nil {
		return response, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return response, ErrorOf(response.Problem)
}

// Handler serves Path.
func Handler(run func(context.Context, Request) (Response, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request Request
		// Reading to the end makes net/http watch the connection, and cancel the operation when the caller has gone.
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestBytes))
		if err != nil || json.Unmarshal(body, &request) != nil {
			http.Error(w, "the request is malformed", http.StatusBadRequest)
			return
		}
		_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // a backup can take hours
		response, err := run(r.Context(), request)
		response.Problem = ProblemOf(err)
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(response) // the caller detects a short answer
	})
}

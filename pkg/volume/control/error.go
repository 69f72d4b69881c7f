package control

import (
	"errors"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/store"
)

var (
	// ErrNotOwner means that this node runs no engine for the volume.
	ErrNotOwner = errors.New("this node does not serve the volume")
	// ErrInUse means that the volume is attached or is being filled.
	ErrInUse = errors.New("the volume is in use on this node")
)

// Error is an error on its way through the socket.
type Error struct {
	Kind    string `json:"kind,omitempty"` // see kinds
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
}

// kinds are the errors that errors.Is still finds on the other side.
func kinds() map[string]error {
	return map[string]error{
		"notOwner": ErrNotOwner, "inUse": ErrInUse, "conflict": record.ErrConflict,
		"viewLost": store.ErrViewLost, "checksum": store.ErrChecksum, "full": store.ErrFull, "range": store.ErrRange,
	}
}

// NewError returns nil for nil.
func NewError(err error) *Error {
	if err == nil {
		return nil
	}
	e := &Error{Message: err.Error(), Remedy: remedy.Of(err)}
	for kind, sentinel := range kinds() {
		if errors.Is(err, sentinel) {
			e.Kind = kind
		}
	}
	return e
}

// Err is the inverse of NewError.
func (e *Error) Err() error {
	if e == nil {
		return nil
	}
	err := &remoteError{message: e.Message, sentinel: kinds()[e.Kind]}
	if e.Remedy == "" {
		return err
	}
	return remedy.Wrap(err, "%s", e.Remedy)
}

type remoteError struct {
	message  string
	sentinel error
}

func (e *remoteError) Error() string { return e.message }
func (e *remoteError) Unwrap() error { return e.sentinel }

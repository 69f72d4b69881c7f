package peers

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/atollhq/atoll/internal/remedy"
)

const maxMessageBytes = 4 << 20 // about 10,000 images or layers

// HandlerFunc returns an answer to send as JSON, or nil if it has written one. An error is sent as a Problem.
type HandlerFunc func(http.ResponseWriter, *http.Request) (any, error)

func (f HandlerFunc) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	answer, err := f(w, r)
	switch p := ProblemOf(err); {
	case p != nil && p.Kind == KindMissing:
		reply(w, http.StatusNotFound, p)
	case p != nil:
		reply(w, http.StatusUnprocessableEntity, p)
	case answer != nil:
		reply(w, http.StatusOK, answer)
	}
}

// JSON returns the handler for a Client.Call.
func JSON[In, Out any](handle func(context.Context, In) (Out, error)) HandlerFunc {
	return func(_ http.ResponseWriter, r *http.Request) (any, error) {
		var in In
		if err := Decode(r.Body, &in); err != nil {
			return nil, err
		}
		return handle(r.Context(), in)
	}
}

func reply(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // the caller asks again
}

// Decode reads a whole JSON body of at most 4 MiB: only then does net/http notice a caller that goes away.
func Decode(body io.ReadCloser, v any) error {
	data, err := io.ReadAll(http.MaxBytesReader(nil, body, maxMessageBytes))
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}

// Problem is an error on its way to another node.
type Problem struct {
	Text   string `json:"text"`
	Remedy string `json:"remedy,omitempty"`
	Kind   string `json:"kind,omitempty"`
}

// KindMissing is the kind of error that is answered with 404.
const KindMissing = "missing"

// Sentinel returns an error that errors.Is also recognizes on the calling node. kind must not change between releases.
func Sentinel(kind, text string) error { return kindError{kind, text} }

// ProblemOf converts an error. It returns nil for nil.
func ProblemOf(err error) *Problem {
	if err == nil {
		return nil
	}
	var sentinel kindError
	_ = errors.As(err, &sentinel) // other errors have no kind
	return &Problem{Text: err.Error(), Remedy: remedy.Of(err), Kind: sentinel.kind}
}

// Err is the inverse of ProblemOf.
func (p *Problem) Err() error {
	if p == nil {
		return nil
	}
	err := errors.New(p.Text)
	if p.Kind != "" {
		err = Sentinel(p.Kind, p.Text)
	}
	if p.Remedy == "" {
		return err
	}
	return remedy.Wrap(err, "%s", p.Remedy)
}

type kindError struct{ kind, text string }

func (e kindError) Error() string { return e.text }

func (e kindError) Is(target error) bool {
	other, ok := target.(kindError)
	return ok && other.kind == e.kind
}

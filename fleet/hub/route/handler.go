package route

import (
	"net/http"
	"reflect"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
)

// Func returns the body of a response, or an error; see Fail.
type Func[T any] func(r *http.Request, who user.Info) (T, error)

// WriterFunc writes its own response.
type WriterFunc func(w http.ResponseWriter, r *http.Request, who user.Info)

// Handler serves an admitted request. Prefer JSON, Created, List and Action: with those the compiler keeps the
// documented response true.
type Handler struct {
	// Responses lists the successful responses.
	Responses []Response

	serve WriterFunc
}

// Response describes a successful response.
type Response struct {
	Status    int
	MediaType string       // empty without a body
	Body      reflect.Type // nil unless the body is JSON
}

const mediaJSON = "application/json"

// JSON answers 200 with f's result.
func JSON[T any](f Func[T]) Handler { return withStatus(http.StatusOK, f) }

// Created answers 201 with f's result.
func Created[T any](f Func[T]) Handler { return withStatus(http.StatusCreated, f) }

func withStatus[T any](status int, f Func[T]) Handler {
	return Writes[T](status, func(w http.ResponseWriter, r *http.Request, who user.Info) {
		body, err := f(r, who)
		if err != nil {
			WriteError(w, err)
			return
		}
		httpjson.Write(w, status, body)
	})
}

// Items is the body of a list.
type Items[T any] struct {
	Items []T `json:"items" nullable:"false"`
}

// List answers 200 with {"items": [...]}.
func List[T any](f Func[[]T]) Handler {
	return JSON(func(r *http.Request, who user.Info) (Items[T], error) {
		items, err := f(r, who)
		if items == nil {
			items = []T{}
		}
		return Items[T]{items}, err
	})
}

// Action answers 204 if f succeeds.
func Action(f func(r *http.Request, who user.Info) error) Handler {
	return Stream(func(w http.ResponseWriter, r *http.Request, who user.Info) {
		err := f(r, who)
		if err != nil {
			WriteError(w, err)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}).OrNoContent()
}

// Writes declares that f answers with a T, for a handler that needs the ResponseWriter.
func Writes[T any](status int, f WriterFunc) Handler {
	return Handler{Responses: []Response{{status, mediaJSON, reflect.TypeFor[T]()}}, serve: f}
}

// Text declares that f answers with plain text.
func Text(f WriterFunc) Handler {
	return Handler{Responses: []Response{{Status: http.StatusOK, MediaType: "text/plain"}}, serve: f}
}

// OrNoContent declares that the handler may answer 204.
func (h Handler) OrNoContent() Handler {
	h.Responses = append(slices.Clip(h.Responses), Response{Status: http.StatusNoContent})
	return h
}

// Stream serves a response that the reference does not describe.
func Stream(f WriterFunc) Handler { return Handler{serve: f} }

// Raw is Stream for a handler that needs no user.
func Raw(f http.HandlerFunc) Handler {
	return Stream(func(w http.ResponseWriter, r *http.Request, _ user.Info) { f(w, r) })
}

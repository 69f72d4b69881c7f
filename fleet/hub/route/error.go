package route

import (
	"errors"
	"log/slog"
	"net/http"

	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
)

type failure struct {
	error
	status    int
	challenge bool
}

func (f failure) Unwrap() error { return f.error }

// Fail gives an error its HTTP status. An error without one is answered with 500.
func Fail(status int, err error) error { return failure{error: err, status: status} }

// Challenge is Fail with 401 and a request for basic authentication.
func Challenge(err error) error {
	return failure{error: err, status: http.StatusUnauthorized, challenge: true}
}

// StatusOf returns the HTTP status for an error.
func StatusOf(err error) int {
	if f, ok := errors.AsType[failure](err); ok {
		return f.status
	}
	return http.StatusInternalServerError
}

// Conceal logs and replaces an error without a status, whose text may name the hub's files or database. err may be nil.
func Conceal(err error, log *slog.Logger, message string) error {
	if _, ok := errors.AsType[failure](err); ok || err == nil {
		return err
	}
	log.Warn(message, "err", err)
	return errors.New("the hub cannot answer now; its log says why")
}

// WriteError sends an error and its remedy as application/problem+json.
func WriteError(w http.ResponseWriter, err error) {
	if f, ok := errors.AsType[failure](err); ok && f.challenge {
		w.Header().Set("WWW-Authenticate", `Basic realm="atoll hub"`)
	}
	httpjson.WriteProblem(w, StatusOf(err), err)
}

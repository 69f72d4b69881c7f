package registry

import (
	"errors"
	"net/http"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/internal/remedy"
)

// protocolError is an answer in the terms of the specification's section "Error Codes".
type protocolError struct {
	status  int
	Code    string `json:"code"`
	Message string `json:"message"`
}

func (e protocolError) Error() string { return e.Message }

// withRemedy puts the remedy into the message, which is all that registry clients print.
func withRemedy(err error) string {
	if try := remedy.Of(err); try != "" {
		return err.Error() + ". Try: " + try
	}
	return err.Error()
}

// classify chooses the answer to an error. What a user must read gets a 4xx status, because clients drop the message
// of a 5xx and retry.
func classify(kind string, err error) protocolError {
	if known, ok := errors.AsType[protocolError](err); ok {
		return known
	}
	unknown, invalid := "NAME_UNKNOWN", "DIGEST_INVALID"
	switch kind {
	case "manifests":
		unknown, invalid = "MANIFEST_UNKNOWN", "MANIFEST_INVALID"
	case "blobs":
		unknown = "BLOB_UNKNOWN"
	case "blobs/uploads":
		unknown = "BLOB_UPLOAD_UNKNOWN"
	}
	for _, rule := range []struct {
		err    error
		status int
		code   string
	}{
		{ErrUnauthenticated, http.StatusUnauthorized, "UNAUTHORIZED"},
		{ErrForbidden, http.StatusForbidden, "DENIED"},
		{imagestore.ErrUnauthorized, http.StatusForbidden, "DENIED"}, // a 401 would blame the user's own token
		{imagestore.ErrReadOnly, http.StatusForbidden, "DENIED"},
		{imagestore.ErrInUse, http.StatusConflict, "DENIED"},
		{imagestore.ErrNoStorage, http.StatusMethodNotAllowed, "UNSUPPORTED"},
		{imagestore.ErrNotServed, http.StatusNotFound, "NAME_UNKNOWN"},
		{imagestore.ErrNotFound, http.StatusNotFound, unknown},
		{imagestore.ErrInvalid, http.StatusBadRequest, invalid},
		{imagestore.ErrMismatch, http.StatusBadRequest, "DIGEST_INVALID"},
		{imagestore.ErrIncomplete, http.StatusBadRequest, "MANIFEST_BLOB_UNKNOWN"},
		{imagestore.ErrTooLarge, http.StatusRequestEntityTooLarge, "SIZE_INVALID"},
		{imagestore.ErrNoSpace, http.StatusRequestEntityTooLarge, "DENIED"},
		{imagestore.ErrBusy, http.StatusTooManyRequests, "TOOMANYREQUESTS"},
		{imagestore.ErrRateLimited, http.StatusTooManyRequests, "TOOMANYREQUESTS"},
		{imagestore.ErrUnreachable, http.StatusBadGateway, "UNKNOWN"},
	} {
		if errors.Is(err, rule.err) {
			return protocolError{rule.status, rule.code, withRemedy(err)}
		}
	}
	return protocolError{http.StatusInternalServerError, "UNKNOWN", withRemedy(err)}
}

func (q *request) fail(kind string, err error) {
	answer := classify(kind, err)
	switch answer.status {
	case http.StatusUnauthorized:
		q.w.Header().Set("WWW-Authenticate", `Basic realm="atoll hub"`)
	case http.StatusTooManyRequests:
		q.w.Header().Set("Retry-After", "30")
	}
	if (answer.status >= http.StatusInternalServerError || errors.Is(err, imagestore.ErrNoSpace)) && q.Context().Err() == nil {
		q.cfg.Log.Error("a registry request failed", "method", q.Method, "repository", q.name, "err", withRemedy(err))
	}
	q.writeJSON(answer.status, "application/json", struct {
		Errors []protocolError `json:"errors"`
	}{[]protocolError{answer}})
}

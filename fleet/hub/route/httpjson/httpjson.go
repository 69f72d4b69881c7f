// Package httpjson reads and writes the JSON bodies of the hub's routes outside the Kubernetes API.
package httpjson

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/internal/remedy"
)

// maxBodyBytes limits the request bodies that Read accepts.
const maxBodyBytes = 1 << 20

// Read decodes a request body of at most 1 MiB.
func Read(r *http.Request, into any) error {
	data, err := io.ReadAll(io.LimitReader(r.Body, maxBodyBytes+1))
	if err != nil {
		return err
	}
	if len(data) > maxBodyBytes {
		return fmt.Errorf("more than %d bytes", maxBodyBytes)
	}
	return quantity.Unmarshal(data, into)
}

// Write sends v with a status code.
func Write(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v)
}

// WriteProblem sends an error and its remedy as application/problem+json.
func WriteProblem(w http.ResponseWriter, status int, err error) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(wire.Problem{Status: status, Detail: err.Error(), Remedy: remedy.Of(err)})
}

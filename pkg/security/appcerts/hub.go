package appcerts

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

const hubTimeout = 20 * time.Second

// errNoAnswer has no detail, because each new text in a condition costs a write and a report.
var errNoAnswer = errors.New("the hub does not answer the request for the site's intermediate CA")

// Hub is the site's connection to its hub.
type Hub struct {
	Transport http.RoundTripper
	URL       string // without a path
	Session   func() (s Session, online bool)
}

// Session is one connection to the hub. The site asks again on each, since the hub may have been restored or rekeyed.
type Session struct {
	Site     string
	Identity string // a hash of the key with which the site connects
	Since    time.Time
}

// certify returns the data of the CA's Secret, and the HTTP status of a refusal.
func (h Hub) certify(ctx context.Context, site string, key *ecdsa.PrivateKey, q appcert.Request) (map[string][]byte, int, error) {
	if err := q.Sign(site, key); err != nil {
		return nil, 0, err
	}
	body, _ := json.Marshal(q) // bytes always encode
	ctx, cancel := context.WithTimeout(ctx, hubTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, h.URL+appcert.Path, bytes.NewReader(body))
	if err != nil {
		return nil, 0, err
	}
	response, err := h.Transport.RoundTrip(request)
	if err != nil {
		return nil, 0, errNoAnswer
	}
	defer func() { _ = response.Body.Close() }()
	var answer struct {
		appcert.Response
		Detail, Remedy string
	}
	err = json.NewDecoder(io.LimitReader(response.Body, appcert.MaxBytes)).Decode(&answer)
	switch status := response.StatusCode; {
	case status == http.StatusNotFound:
		return nil, status, remedy.Wrap(errors.New("the hub has no CA for apps"), "upgrade the hub")
	case err != nil:
		return nil, status, errNoAnswer
	case status != http.StatusOK:
		return nil, status, remedy.Wrap(fmt.Errorf("the site's CA is not certified: %s", answer.Detail), "%s", answer.Remedy)
	}
	data, err := siteca.Encode(key, append(siteca.EncodeCertificate(answer.Certificate), siteca.EncodeCertificate(answer.Root)...))
	if err == nil { // a bad answer must not replace a working CA, and the site's clock is no judge of the answer
		_, err = siteca.ParseIntermediate(data, time.Time{})
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read the intermediate CA from the hub: %w", err)
	}
	return data, 0, nil
}

package siteobjects

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kubejson "k8s.io/apimachinery/pkg/util/json"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites/sitecall"
	"github.com/atollhq/atoll/fleet/link/reach"
)

const (
	maxAnswerBytes = 8 << 20

	acceptFull     = "application/json"
	acceptMetadata = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
)

var (
	errNotServed = errors.New("the site does not serve this kind or API version")
	errNoAnswer  = errors.New("the site's answer was late, incomplete or larger than 8 MiB")
)

// Client reads one site's API as one user.
type Client struct {
	// Sites is the handler of reach.Prefix.
	Sites       http.Handler
	Site, Token string
}

func (c Client) get(ctx context.Context, path, accept string, into any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, reach.URL("", c.Site)+path, http.NoBody)
	if err != nil {
		return err
	}
	r.Header = http.Header{"Authorization": {"Bearer " + c.Token}, "Accept": {accept}, "Accept-Encoding": {"gzip"}}
	status, header, body := sitecall.Do(c.Sites, r, maxAnswerBytes)
	switch {
	case status == 0:
		return errNoAnswer
	case status == http.StatusNotFound:
		return errNotServed
	case status != http.StatusOK:
		var refusal metav1.Status
		_ = json.Unmarshal(body, &refusal) // any other body leaves the message empty
		return errors.New(cmp.Or(wire.OneLine(refusal.Message), fmt.Sprintf("the site answers with status %d", status)))
	case header.Get("Content-Encoding") == "gzip":
		body, err = decompress(body)
	}
	if err == nil {
		err = kubejson.Unmarshal(body, into) // keeps integers, which kstatus needs
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errNoAnswer, err)
	}
	return nil
}

func decompress(body []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, maxAnswerBytes))
}

package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/pkg/images/store"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// askTimeout bounds a question that a node answers from containerd's metadata.
const askTimeout = 5 * time.Second

// answer is one neighbour's answer to a question.
type answer[T any] struct {
	node  string
	value T
	err   error
}

// ask puts a question to all live neighbours at once, and yields the answers as they arrive.
func ask[T any](ctx context.Context, c *Client, path string) iter.Seq[answer[T]] {
	return func(yield func(answer[T]) bool) {
		nodes := c.Peers.Nodes()
		answers := make(chan answer[T], len(nodes))
		var asking sync.WaitGroup
		defer asking.Wait()
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		asked := 0
		for _, n := range nodes {
			if n.Name != c.Peers.Self() && !peers.Dead(n) && peers.Address(n).IsValid() {
				asked++
				asking.Go(func() {
					a := answer[T]{node: n.Name}
					a.err = c.to(n.Name).Call(ctx, http.MethodGet, path, nil, &a.value)
					answers <- a
				})
			}
		}
		for range asked {
			if !yield(<-answers) {
				return
			}
		}
	}
}

// Miss is store.ErrMissing with the reason why some neighbour could not say, or could not deliver.
type Miss struct{ Cause error }

func (m *Miss) Error() string {
	if m.Cause == nil {
		return store.ErrMissing.Error()
	}
	return fmt.Sprintf("no node of the site delivers it: %v", m.Cause)
}

func (m *Miss) Unwrap() error { return store.ErrMissing }

func (m *Miss) note(err error) {
	if !errors.Is(err, store.ErrMissing) {
		m.Cause = err
	}
}

// Lookup returns what a name stands for on a neighbour. A staged or preloaded image wins over a pulled one.
func (c *Client) Lookup(ctx context.Context, name store.Name) (store.Known, error) {
	var best store.Known
	miss := &Miss{}
	for a := range ask[store.Known](ctx, c, "/v1/images?name="+url.QueryEscape(string(name))) {
		switch {
		case a.err != nil:
			miss.note(a.err)
		case a.value.Pinned:
			return a.value, nil
		default:
			best = a.value
		}
	}
	if best.Root == "" {
		return best, miss
	}
	return best, nil
}

func (c *Client) openBlob(ctx context.Context, node string, d digest.Digest, offset int64) (io.ReadCloser, error) {
	return c.to(node).Open(ctx, http.MethodGet, fmt.Sprintf("/v1/blobs/%s?offset=%d", d, offset), nil)
}

func holders(ctx context.Context, c *Client, d, diffID digest.Digest) iter.Seq[answer[store.Blob]] {
	return ask[store.Blob](ctx, c, fmt.Sprintf("/v1/layers/%s/%s", d, diffID))
}

// Document is a store.Getter that asks the neighbours.
func (c *Client) Document(ctx context.Context, d ocispec.Descriptor, _ digest.Digest) ([]byte, error) {
	miss := &Miss{}
	for a := range holders(ctx, c, d.Digest, d.Digest) {
		var data []byte
		if a.err == nil {
			data, a.err = c.document(ctx, a.node, d.Digest)
		}
		if a.err == nil {
			return data, nil
		}
		miss.note(a.err)
	}
	return nil, miss
}

func (c *Client) document(ctx context.Context, node string, d digest.Digest) ([]byte, error) {
	body, err := c.openBlob(ctx, node, d, 0)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, store.MaxDocumentBytes))
	if err == nil && d.Algorithm().FromBytes(data) != d {
		err = store.ErrCorrupt
	}
	if err != nil {
		return nil, fmt.Errorf("copy %s from node %s: %w", d, node, err)
	}
	return data, nil
}

// CopyLayer copies a layer into a store, in whichever encoding a neighbour has it.
func (c *Client) CopyLayer(ctx context.Context, l store.Layer, into *store.Store) error {
	miss := &Miss{}
	for a := range holders(ctx, c, l.Digest, l.DiffID) {
		if a.err == nil {
			a.err = a.value.Digest.Validate()
		}
		if a.err != nil {
			miss.note(a.err)
			continue
		}
		err := into.WriteLayer(ctx, l, a.value, func(offset int64) (io.ReadCloser, error) {
			return c.openBlob(ctx, a.node, a.value.Digest, offset)
		})
		if err == nil || ctx.Err() != nil {
			return err
		}
		miss.note(fmt.Errorf("copy layer %s from node %s: %w", l.Digest, a.node, err))
	}
	return miss
}

// TakeDownload moves a neighbour's partial download of a layer into a store, if that is further on than the store's
// own. The client must present a server's certificate.
func (c *Client) TakeDownload(ctx context.Context, l store.Layer, into *store.Store) error {
	path := "/v1/downloads/" + l.Digest.String()
	var best answer[store.Download]
	best.value, _ = into.DownloadOf(l.Digest)
	for a := range ask[store.Download](ctx, c, path) {
		if a.err == nil && a.value.Size > best.value.Size {
			best = a
		}
	}
	if best.node == "" {
		return nil
	}
	body, err := c.to(best.node).Open(ctx, http.MethodPost, path+"/take", nil)
	if err != nil {
		return err
	}
	defer body.Close()
	return into.TakeDownload(l.Digest, best.value, body)
}

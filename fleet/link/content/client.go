package content

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/download"
)

// Client fetches blobs into a store. A transfer that was cut, even by a power cut, goes on where it ended.
type Client struct {
	HTTP  *http.Client
	Base  string // address before wire.PathBlobs, as https://hub.example
	Store *Store
}

// partial says what the bytes in a .part file are.
type partial struct {
	ETag   string `json:"etag"`
	Coding string `json:"coding"`
	Total  int64  `json:"total"`
}

// Fetch sees to it that the store has the blob of that digest and size. have names blobs of the store that are probably much like it, the
// likeliest first. The bytes are compared with the digest before they are kept. A blob that is there costs no traffic.
func (c *Client) Fetch(ctx context.Context, digest wire.Digest, size int64, have ...wire.Digest) error {
	if !digest.Valid() || size < 0 || size > wire.MaxBundle {
		return fmt.Errorf("fetch blob %q of %d bytes: not a blob", clip(string(digest)), size)
	}
	if info, err := c.Store.Stat(digest); err == nil && info.Size == size {
		if _, err := c.Store.Read(digest); err == nil { // a damaged one is fetched again
			return nil
		}
	}
	err := c.fetch(ctx, digest, size, have)
	if errors.Is(err, errWrongBytes) || errors.Is(err, download.ErrWrongRange) || errors.Is(err, download.ErrTooLong) {
		// What was kept of an earlier try does not fit: once more, from the start, against nothing.
		c.discard(digest)
		err = c.fetch(ctx, digest, size, nil)
	}
	if err != nil {
		return fmt.Errorf("fetch blob %s: %w", digest.Short(), err)
	}
	return nil
}

func (c *Client) partPath(d wire.Digest) string {
	return filepath.Join(c.Store.dir, tempFolder, d.Hex()+".part")
}

func (c *Client) discard(d wire.Digest) {
	_ = os.Remove(c.partPath(d)) // best effort: a file that stays is found not to fit again
	_ = os.Remove(c.partPath(d) + ".json")
}

func (c *Client) fetch(ctx context.Context, digest wire.Digest, size int64, have []wire.Digest) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Base+wire.PathBlobs+string(digest), nil)
	if err != nil {
		return err
	}
	kept, held := c.resumable(digest)
	if held > 0 {
		// The dictionary of the first part must be named again to get the same answer.
		if _, dict, _ := parseCoding(kept.Coding); dict != "" {
			have = append([]wire.Digest{dict}, have...)
		}
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-", held))
		req.Header.Set("If-Range", kept.ETag)
	}
	req.Header.Set(wire.HeaderHave, joinDigests(c.present(have)))
	req.Header.Set("Accept-Encoding", codingZstd) // also keeps net/http from its own gzip
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch status := resp.StatusCode; {
	case status == http.StatusOK:
		kept, held = partial{ETag: resp.Header.Get("ETag"), Coding: resp.Header.Get("Content-Encoding")}, 0
		c.discard(digest) // first: bytes of one answer never stand beside the description of another
		raw, err := json.Marshal(kept)
		if err := errors.Join(err, os.WriteFile(c.partPath(digest)+".json", raw, 0o600)); err != nil {
			return err
		}
	case status != http.StatusPartialContent && status != http.StatusRequestedRangeNotSatisfiable:
		return answerError(resp)
	case resp.Header.Get("ETag") != kept.ETag:
		return download.ErrWrongRange
	}
	file, err := download.Open(c.partPath(digest), held)
	if err != nil {
		return err
	}
	err = file.Append(resp, size+size/64+1024) // no coding makes the blob larger
	if err == nil {
		err = c.finish(digest, kept, size)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	_ = file.Discard() // the blob is stored
	c.discard(digest)
	return nil
}

// resumable returns what is kept of an earlier transfer and how many bytes of it.
func (c *Client) resumable(d wire.Digest) (partial, int64) {
	var p partial
	raw, err := os.ReadFile(c.partPath(d) + ".json")
	if err != nil || json.Unmarshal(raw, &p) != nil || p.ETag == "" {
		return partial{}, 0
	}
	info, err := os.Stat(c.partPath(d))
	if err != nil {
		return partial{}, 0
	}
	return p, info.Size()
}

// finish turns the part file into the blob.
func (c *Client) finish(digest wire.Digest, p partial, size int64) error {
	body, err := os.ReadFile(c.partPath(digest))
	if err != nil {
		return err
	}
	data, err := open(body, p.Coding, digest, size, c.Store.Read)
	if err != nil {
		// Whatever is wrong with it, more bytes will not mend it.
		return fmt.Errorf("%w: %w", errWrongBytes, err)
	}
	_, err = c.Store.Put(data)
	return err
}

func (c *Client) present(have []wire.Digest) []wire.Digest {
	var out []wire.Digest
	for _, d := range have {
		if _, err := c.Store.Stat(d); err == nil {
			out = append(out, d)
		}
	}
	return out
}

func joinDigests(all []wire.Digest) string {
	var parts []string
	for _, d := range all[:min(len(all), dictionariesTried)] {
		parts = append(parts, string(d))
	}
	return strings.Join(parts, ",")
}

// answerError turns an answer that is no blob into an error. Errors: ErrNotFound.
func answerError(resp *http.Response) error {
	var p wire.Problem
	_ = wire.Decode(resp.Body, 64<<10, &p) // proxies answer in other ways: then the status has to do
	if resp.StatusCode == http.StatusNotFound {
		return ErrNotFound
	}
	if p.Detail != "" {
		return fmt.Errorf("the hub answered %s: %s", resp.Status, wire.OneLine(p.Detail))
	}
	return fmt.Errorf("the hub answered %s", resp.Status)
}

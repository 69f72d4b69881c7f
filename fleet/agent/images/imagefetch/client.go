// Package imagefetch fetches images from the hub over a site's channel. It implements imagesource.Source.
//
// The channel provides the site's bandwidth budget and puts control traffic first. This package has one request open
// at a time, so the channel's other bulk stream stays free for bundles and binaries. Blobs are requested in ranges, so
// that concurrent fetches take turns and a large image does not hold up a small one.
//
// Files in the request's directory, for a blob with the digest HEX:
//
//	HEX.blob, HEX.tar        the verified result, whole or from a delta
//	HEX.delta-SHORT          a verified delta that is yet to be applied
//	NAME.partial, .paused    the start of one of those downloads; see transfer.resume
//	HEX.whole                empty; a delta has failed, so the blob is fetched whole
package imagefetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/remedy"
)

// mismatchPause spares a metered uplink when the hub's copy of a blob is damaged.
const mismatchPause = time.Hour

// Config is what a Client needs.
type Config struct {
	HTTP *http.Client // over the channel
	Base string       // channel.BaseURL
	Log  *slog.Logger
}

// Client fetches for one site.
type Client struct {
	cfg  Config
	turn chan struct{} // held while a request is open

	mu         sync.Mutex
	mismatches map[string]mismatch // by digest
}

// mismatch counts the complete downloads of a blob that had the wrong digest.
type mismatch struct {
	count int
	last  time.Time
}

var _ imagesource.Source = (*Client)(nil)

// New returns a client, which holds no resources between calls.
func New(cfg Config) *Client {
	return &Client{cfg: cfg, turn: make(chan struct{}, 1), mismatches: map[string]mismatch{}}
}

// Manifest implements imagesource.Source.
func (c *Client) Manifest(ctx context.Context, image, digest string) ([]byte, error) {
	path, err := joinDigests(image, digest)
	if err != nil {
		return nil, err
	}
	var data []byte
	err = c.get(ctx, wire.PathImageManifest+path, "", func(answer *http.Response) (err error) {
		data, err = io.ReadAll(io.LimitReader(answer.Body, wire.MaxManifest))
		return err
	})
	if err == nil && wire.DigestOf(data) != wire.Digest(digest) {
		err = errMismatch
	}
	if err != nil {
		return nil, fmt.Errorf("fetch manifest %s: %w", wire.Digest(digest).Short(), err)
	}
	return data, nil
}

// Fetch implements imagesource.Source.
func (c *Client) Fetch(ctx context.Context, req imagesource.Request) (imagesource.Result, error) {
	result, err := c.fetch(ctx, req)
	if err != nil {
		return imagesource.Result{}, fmt.Errorf("fetch blob %s: %w", wire.Digest(req.Digest).Short(), err)
	}
	removeFiles(req, result.Path)
	return result, nil
}

func (c *Client) fetch(ctx context.Context, req imagesource.Request) (imagesource.Result, error) {
	path, err := joinDigests(req.Image, req.Manifest, req.Digest)
	if err != nil {
		return imagesource.Result{}, err
	}
	if req.Size < 0 {
		return imagesource.Result{}, fmt.Errorf("%w: its manifest gives a negative size", imagesource.ErrNotFound)
	}
	if err := os.MkdirAll(req.Dir, 0o700); err != nil {
		return imagesource.Result{}, err
	}
	if req.Progress == nil {
		req.Progress = func(int64, int64) {}
	}
	whole := transfer{
		path: wire.PathImageBlob + path, file: fileName(req, "blob"), digest: wire.Digest(req.Digest), size: req.Size,
		progress: req.Progress,
	}
	if whole.stored() == 0 {
		if result, ok, err := c.fetchAsDelta(ctx, req, path); ok || err != nil {
			return result, err
		}
	}
	if err := c.downloadWhole(ctx, whole); err != nil {
		return imagesource.Result{}, err
	}
	return imagesource.Result{Path: whole.file, Digest: req.Digest, Size: req.Size}, nil
}

// downloadWhole retries one wrong digest at once, which may be the fault of the site's disk, and further ones hourly.
func (c *Client) downloadWhole(ctx context.Context, d transfer) error {
	c.mu.Lock()
	m := c.mismatches[string(d.digest)]
	c.mu.Unlock()
	if m.count >= 2 && time.Since(m.last) < mismatchPause {
		return remedy.Wrap(fmt.Errorf("%w, %d times; the download is repeated once an hour", errMismatch, m.count),
			"check the disks of the hub and of this node")
	}
	err := c.download(ctx, d)
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(err, errMismatch) {
		c.mismatches[string(d.digest)] = mismatch{count: m.count + 1, last: time.Now()}
	} else if err == nil {
		delete(c.mismatches, string(d.digest))
	}
	return err
}

// joinDigests also keeps anything but digests out of paths and file names.
func joinDigests(digests ...string) (string, error) {
	for _, d := range digests {
		if !wire.Digest(d).Valid() {
			return "", fmt.Errorf("%w: %.80q is not a SHA-256 digest", imagesource.ErrNotFound, d)
		}
	}
	return strings.Join(digests, "/"), nil
}

func fileName(req imagesource.Request, suffix string) string {
	return filepath.Join(req.Dir, wire.Digest(req.Digest).Hex()+"."+suffix)
}

// removeFiles removes the files of a request, except one. The caller's sweep gets any that remain.
func removeFiles(req imagesource.Request, keep string) {
	entries, _ := os.ReadDir(req.Dir)
	for _, e := range entries {
		if name := filepath.Join(req.Dir, e.Name()); name != keep && strings.HasPrefix(name, fileName(req, "")) {
			_ = os.Remove(name)
		}
	}
}

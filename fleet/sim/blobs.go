package sim

import (
	"errors"
	"strings"
	"sync"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
)

// blobCache holds each blob once for all sites: what a site checks is what came over its line.
type blobCache struct {
	mu     sync.Mutex
	data   map[wire.Digest][]byte
	frames map[string]bool // answers that were checked, by digest of coding and body
}

func (c *blobCache) check(a wire.App, coding string, body []byte) error {
	frame := string(a.Bundle) + coding + string(wire.DigestOf(body))
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.frames[frame] { // the same bytes as another site got: the digest says so
		return nil
	}
	data := body
	if kind, dict, _ := strings.Cut(coding, ";dict="); kind == "zstd" {
		var err error
		if data, err = content.Decompress(body, c.data[wire.Digest(dict)], a.Size); err != nil {
			return err
		}
	}
	if wire.DigestOf(data) != a.Bundle || int64(len(data)) != a.Size {
		return errors.New("the blob is not the one that was asked for")
	}
	c.data[a.Bundle] = data
	if c.frames == nil {
		c.frames = map[string]bool{}
	}
	c.frames[frame] = true
	return nil
}

// Read implements content.Bundles.
func (c *blobCache) Read(d wire.Digest) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if data, ok := c.data[d]; ok {
		return data, nil
	}
	return nil, content.ErrNotFound
}

// Put implements content.Bundles.
func (c *blobCache) Put(data []byte) (wire.Digest, error) {
	d := wire.DigestOf(data)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.data[d] = data
	return d, nil
}

package hub

import (
	"errors"
	"net/http"
	"path"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/content"
)

// Sites fetch other versions of atoll itself like all content, by digest: a ClusterVersion names them. They are in the folder that the installer fetches from,
// each version in a folder of its own if there are several.

// serveBlob answers what a site asks for by digest.
func (p *parts) serveBlob(w http.ResponseWriter, r *http.Request) {
	digest := wire.Digest(path.Base(r.URL.Path))
	if _, err := p.blobs.Stat(digest); errors.Is(err, content.ErrNotFound) {
		if file, ok := p.binaries.ByChecksum(digest.Hex()); ok {
			w.Header().Set("Content-Type", "application/octet-stream")
			http.ServeFile(w, r, file)
			return
		}
	}
	p.blobHandler.ServeHTTP(w, r)
}

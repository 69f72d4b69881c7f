package dashboard

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"net/http"
	"path"
)

//go:embed assets
var assets embed.FS

// kinds of files. The browser is told not to guess.
var kinds = map[string]string{
	".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8",
	".svg": "image/svg+xml", ".woff2": "font/woff2", ".png": "image/png",
}

type file struct {
	kind, tag    string
	data, packed []byte
}

type files struct{ byName map[string]*file }

func loadFiles() (*files, error) {
	entries, err := assets.ReadDir("assets")
	if err != nil {
		return nil, err
	}
	fs := &files{map[string]*file{}}
	for _, e := range entries {
		data, err := assets.ReadFile("assets/" + e.Name())
		if err != nil {
			return nil, err
		}
		kind := kinds[path.Ext(e.Name())]
		if kind == "" {
			return nil, fmt.Errorf("assets/%s: no kind is known for it", e.Name())
		}
		sum := sha256.Sum256(data)
		fs.byName[e.Name()] = &file{kind: kind, data: data, packed: pack(data), tag: `"` + hex.EncodeToString(sum[:12]) + `"`}
	}
	return fs, nil
}

// page answers with the one page, whatever its path.
func (d *Dashboard) page(w http.ResponseWriter, r *http.Request) { d.serve(w, r, "index.html") }

func (d *Dashboard) asset(w http.ResponseWriter, r *http.Request) { d.serve(w, r, r.PathValue("name")) }

func (d *Dashboard) serve(w http.ResponseWriter, r *http.Request, name string) {
	f := d.files.byName[name]
	if f == nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "no-cache") // to be asked for each time, which costs a few bytes when it is the same
	w.Header().Set("ETag", f.tag)
	if r.Header.Get("If-None-Match") == f.tag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	packed := f.packed
	if len(packed) >= len(f.data) { // packed already
		w.Header().Set("Content-Type", f.kind)
		_, _ = w.Write(f.data)
		return
	}
	send(w, r, f.kind, f.data, packed)
}

package content

import (
	"bytes"
	"container/list"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const (
	codingZstd = "zstd"
	// dictionariesTried bounds the work that one request can cause.
	dictionariesTried = 3
	maxHaveHeader     = 4 << 10
	// compressFrom is the size from which compression pays.
	compressFrom = 256
)

// Handler serves the blobs of a store at any path whose last element is a digest: GET and HEAD, whole or a range, with
// Content-Encoding zstd where the client takes that, and zstd;dict=DIGEST against the best of the blobs that the client names in Atoll-Have.
// Answers never change, so they may be cached for ever.
func Handler(store *Store) http.Handler { return &handler{store: store, frames: newFrames(64 << 20)} }

type handler struct {
	store  *Store
	frames *frames
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		problem(w, http.StatusMethodNotAllowed, "blobs are only read", "use GET")
		return
	}
	digest := wire.Digest(path.Base(r.URL.Path))
	if !digest.Valid() {
		problem(w, http.StatusBadRequest, fmt.Sprintf("%q is no digest", clip(string(digest))), "ask for sha256: and 64 hexadecimal digits in lower case")
		return
	}
	body, coding, size, err := h.body(digest, r)
	switch {
	case errors.Is(err, ErrNotFound):
		problem(w, http.StatusNotFound, "there is no blob "+string(digest), "ask for the desired state again: this blob belongs to a release that is gone")
		return
	case err != nil:
		problem(w, http.StatusInternalServerError, err.Error(), "look at the disk of the hub")
		return
	}
	header := w.Header()
	if coding != "" {
		header.Set("Content-Encoding", coding)
	}
	header.Set("Content-Type", "application/octet-stream")
	header.Set("Vary", "Accept-Encoding, "+wire.HeaderHave)
	header.Set("Cache-Control", "public, max-age=31536000, immutable")
	header.Set("ETag", etag(digest, coding))
	header.Set("Atoll-Size", fmt.Sprint(size))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}

// body is a blob as a request wants it, and its size without the coding. One whose frame is remembered is not read again.
func (h *handler) body(digest wire.Digest, r *http.Request) (body []byte, coding string, size int64, err error) {
	read := sync.OnceValues(func() ([]byte, error) { return h.store.Read(digest) })
	info, err := h.store.Stat(digest)
	if err != nil { // another hub may have it
		if body, err = read(); err != nil {
			return nil, "", 0, err
		}
		info.Size = int64(len(body))
	}
	if takesZstd(r) && info.Size >= compressFrom {
		body, coding, err = h.encode(digest, read, haves(r))
	} else {
		body, err = read()
	}
	return body, coding, info.Size, err
}

// etag names the bytes of an answer: the blob and how it is coded.
func etag(d wire.Digest, coding string) string {
	_, dict, _ := parseCoding(coding)
	switch {
	case coding == "":
		return `"` + d.Hex() + `"`
	case dict == "":
		return `"` + d.Hex() + `.zstd"`
	}
	return `"` + d.Hex() + `.` + dict.Hex() + `"`
}

func takesZstd(r *http.Request) bool {
	if _, ok := r.Header[http.CanonicalHeaderKey(wire.HeaderHave)]; ok {
		return true
	}
	for _, part := range strings.Split(r.Header.Get("Accept-Encoding"), ",") {
		name, quality, _ := strings.Cut(strings.TrimSpace(part), ";")
		if name == codingZstd && strings.TrimSpace(quality) != "q=0" {
			return true
		}
	}
	return false
}

// haves returns the digests that a client named, the first ones when there are many; what is none is passed over.
func haves(r *http.Request) []wire.Digest {
	value := r.Header.Get(wire.HeaderHave)
	if len(value) > maxHaveHeader {
		value = value[:maxHaveHeader]
	}
	var all []wire.Digest
	for _, part := range strings.Split(value, ",") {
		if d := wire.Digest(strings.TrimSpace(part)); d.Valid() && len(all) < 4*dictionariesTried {
			all = append(all, d)
		}
	}
	return all
}

// encode returns the shortest of the frames for a blob, with and without a dictionary.
func (h *handler) encode(digest wire.Digest, read func() ([]byte, error), have []wire.Digest) (body []byte, coding string, err error) {
	against := func(dictionary []byte) ([]byte, error) {
		data, err := read()
		if err != nil {
			return nil, err
		}
		return Compress(data, dictionary)
	}
	body, err = h.frames.get(string(digest), func() ([]byte, error) { return against(nil) })
	if err != nil {
		return nil, "", err
	}
	coding, tried := codingZstd, 0
	for _, dict := range have {
		info, err := h.store.Stat(dict)
		if err != nil || dict == digest || info.Size > maxDictionary || tried == dictionariesTried {
			continue
		}
		tried++
		frame, err := h.frames.get(string(digest)+string(dict), func() ([]byte, error) {
			old, err := h.store.Read(dict)
			if err != nil {
				return nil, err
			}
			return against(old)
		})
		if err == nil && len(frame) < len(body) { // an old blob that cannot be read costs only bytes
			body, coding = frame, codingZstd+";dict="+string(dict)
		}
	}
	return body, coding, nil
}

// parseCoding takes a Content-Encoding apart: "", "zstd" or "zstd;dict=DIGEST".
func parseCoding(coding string) (kind string, dict wire.Digest, err error) {
	if coding == "" || coding == "identity" {
		return "", "", nil
	}
	if coding == codingZstd {
		return codingZstd, "", nil
	}
	if d, ok := strings.CutPrefix(coding, codingZstd+";dict="); ok && wire.Digest(d).Valid() {
		return codingZstd, wire.Digest(d), nil
	}
	return "", "", fmt.Errorf("content coding %q is unknown", clip(coding))
}

func problem(w http.ResponseWriter, status int, detail, remedy string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(wire.Problem{Status: status, Detail: detail, Remedy: remedy}) // the client has gone
}

// frames remembers compressed bodies, because thousands of sites ask for the same one within seconds, and makes each only once.
type frames struct {
	limit int

	mu     sync.Mutex
	held   int
	order  *list.List // of *frame, the latest used first
	byName map[string]*list.Element
}

type frame struct {
	name string
	once sync.Once
	body []byte
	err  error
	cost int
}

func newFrames(limit int) *frames {
	return &frames{limit: limit, order: list.New(), byName: map[string]*list.Element{}}
}

func (c *frames) get(name string, make func() ([]byte, error)) ([]byte, error) {
	c.mu.Lock()
	e, ok := c.byName[name]
	if ok {
		c.order.MoveToFront(e)
	} else {
		e = c.order.PushFront(&frame{name: name})
		c.byName[name] = e
	}
	f := e.Value.(*frame)
	c.mu.Unlock()

	f.once.Do(func() {
		f.body, f.err = make()
		c.account(f)
	})
	return f.body, f.err
}

// account counts what a new frame holds, and forgets the longest unused ones when that is too much. Errors are not remembered.
func (c *frames) account(f *frame) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f.cost = len(f.body) + 200
	c.held += f.cost
	if f.err != nil {
		c.forget(c.byName[f.name])
	}
	for e := c.order.Back(); e != nil && c.held > c.limit; {
		before := e.Prev()
		if e.Value.(*frame).cost > 0 { // others are in the making
			c.forget(e)
		}
		e = before
	}
}

func (c *frames) forget(e *list.Element) {
	f := c.order.Remove(e).(*frame)
	delete(c.byName, f.name)
	c.held -= f.cost
}

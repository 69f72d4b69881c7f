// Package parcel moves many small blobs in one answer: a release of thirty apps is one request of a site, not thirty.
//
// The site posts which blobs it lacks and what it has for each. The answer is a sequence of frames: a line of JSON (digest, coding, bytes), then the
// bytes, coded as a single blob would be. A blob that the hub does not have, or that is too long to be in a parcel, has a frame of no bytes with
// a reason; the site fetches it by itself. A parcel that is cut keeps what came whole.
package parcel

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"k8s.io/utils/lru"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Limits of a parcel.
const (
	MaxBlobs   = 1000
	MaxBytes   = 256 << 10 // of one blob, coded; longer ones are worth a request that can go on after a cut
	maxRequest = 256 << 10
	maxLine    = 1 << 10
)

// Wish is one blob that a site lacks.
type Wish struct {
	Digest wire.Digest   `json:"digest"`
	Have   []wire.Digest `json:"have,omitempty"` // that may be its dictionary
}

// Request is what a site posts.
type Request struct {
	Blobs []Wish `json:"blobs"`
}

// head begins a frame.
type head struct {
	Digest  wire.Digest `json:"digest"`
	Coding  string      `json:"coding,omitempty"`
	Bytes   int         `json:"bytes"`
	Missing string      `json:"missing,omitempty"`
}

// Sites that run the same apps ask for the same parcel, thousands within a minute: the latest short ones are remembered.
const (
	keepParcels = 32
	keepBytes   = 128 << 10
)

// Handler serves parcels from a handler of single blobs, whose answers do not depend on who asks.
func Handler(blobs http.Handler) http.Handler {
	kept := lru.New(keepParcels) // by the sum of the request
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/vnd.atoll.parcel")
		asked, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
		sum := sha256.Sum256(asked)
		if known, ok := kept.Get(sum); ok && err == nil {
			w.Header().Set("Content-Length", strconv.Itoa(len(known.([]byte))))
			_, _ = w.Write(known.([]byte))
			return
		}
		var q Request
		if err == nil {
			err = wire.Unmarshal(asked, &q)
		}
		if err == nil && len(q.Blobs) > MaxBlobs {
			err = fmt.Errorf("a parcel has at most %d blobs", MaxBlobs)
		}
		if err != nil {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusBadRequest)
			_ = json.NewEncoder(w).Encode(wire.Problem{Status: http.StatusBadRequest, Detail: err.Error()})
			return
		}
		if all := write(w, blobs, r, q); all != nil {
			kept.Add(sum, all)
		}
	})
}

// write sends a parcel, and returns it if it is short and lacks nothing.
func write(w io.Writer, blobs http.Handler, r *http.Request, q Request) (all []byte) {
	keep := true
	for _, wish := range q.Blobs {
		frame, found, err := frameOf(blobs, r, wish)
		if err == nil {
			_, err = w.Write(frame)
		}
		if err != nil {
			return nil // the site is gone; it keeps what it has
		}
		if keep = keep && found && len(all)+len(frame) <= keepBytes; keep {
			all = append(all, frame...)
		} else {
			all = nil
		}
	}
	return all
}

// frameOf asks for one blob as a request of its own would.
func frameOf(blobs http.Handler, r *http.Request, wish Wish) (frame []byte, found bool, err error) {
	h := head{Digest: wish.Digest}
	answer := &recorder{header: http.Header{}, status: http.StatusOK}
	if wish.Digest.Valid() {
		one, err := http.NewRequestWithContext(r.Context(), http.MethodGet, wire.PathBlobs+string(wish.Digest), nil)
		if err != nil {
			return nil, false, err
		}
		var have []string
		for _, d := range wish.Have[:min(len(wish.Have), 8)] {
			have = append(have, string(d))
		}
		one.Header.Set(wire.HeaderHave, strings.Join(have, ","))
		one.Header.Set("Accept-Encoding", "zstd")
		blobs.ServeHTTP(answer, one)
	} else {
		answer.status = http.StatusBadRequest
	}
	switch {
	case answer.status != http.StatusOK:
		h.Missing = http.StatusText(answer.status)
	case answer.long:
		h.Missing = "too long"
	default:
		h.Coding, h.Bytes = answer.header.Get("Content-Encoding"), answer.body.Len()
	}
	line, err := json.Marshal(h)
	return slices.Concat(line, []byte{'\n'}, answer.body.Bytes()[:h.Bytes]), h.Missing == "", err
}

// recorder keeps an answer that is short enough.
type recorder struct {
	header http.Header
	status int
	body   bytes.Buffer
	long   bool
}

func (r *recorder) Header() http.Header { return r.header }
func (r *recorder) WriteHeader(s int)   { r.status = s }
func (r *recorder) Write(p []byte) (int, error) {
	if r.body.Len()+len(p) > MaxBytes {
		r.long = true
		return 0, errors.New("too long for a parcel")
	}
	return r.body.Write(p)
}

// Frame is one blob of a parcel as it came. Body is nil when the hub had none for it.
type Frame struct {
	Digest wire.Digest
	Coding string
	Body   []byte
}

// Read gives the frames of an answer to take, until it ends or take fails. io.EOF in the middle of a frame is io.ErrUnexpectedEOF.
func Read(body io.Reader, take func(Frame) error) error {
	r := bufio.NewReaderSize(body, maxLine)
	for {
		line, err := r.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return nil
		}
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return fmt.Errorf("read a parcel: %w", err)
		}
		var h head
		if err := wire.Unmarshal(line, &h); err != nil {
			return fmt.Errorf("read a parcel: %w", err)
		}
		if !h.Digest.Valid() || h.Bytes < 0 || h.Bytes > MaxBytes {
			return errors.New("read a parcel: a frame makes no sense")
		}
		f := Frame{Digest: h.Digest, Coding: h.Coding}
		if h.Missing == "" {
			f.Body = make([]byte, h.Bytes)
			if _, err := io.ReadFull(r, f.Body); err != nil {
				return fmt.Errorf("read a parcel: %w", errors.Join(io.ErrUnexpectedEOF, err))
			}
		}
		if err := take(f); err != nil {
			return err
		}
	}
}

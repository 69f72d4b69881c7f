package channel

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"unicode/utf8"

	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Control documents travel compressed, and a signed one without the base64 that would keep it from being compressed. Handlers on both ends see
// plain JSON. Blobs have codings of their own.
const (
	codingZstd   = "zstd"
	headerCoding = "Atoll-Coding" // by which the hub says that it reads compressed requests
	plainBelow   = 256            // bytes: less is not worth a frame
	envelopeType = "application/vnd.atoll.envelope+json"
)

var encoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedDefault), zstd.WithEncoderConcurrency(2), zstd.WithWindowSize(256<<10), zstd.WithLowerEncoderMem(true))
})

func compress(data []byte) ([]byte, error) {
	e, err := encoder()
	if err != nil {
		return nil, err
	}
	return e.EncodeAll(data, nil), nil
}

// decoder is one for all, because to make one takes more memory than the report that it reads.
var decoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(2), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(8<<20), zstd.WithDecodeAllCapLimit(true))
})

// decompress reads at most limit bytes out of a compressed body, and holds no more.
func decompress(body io.Reader, limit int64) ([]byte, error) {
	d, err := decoder()
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(body, limit))
	if err != nil {
		return nil, err
	}
	var head zstd.Header
	if head.Decode(data) == nil && head.HasFCS && head.FrameContentSize < uint64(limit) {
		limit = int64(head.FrameContentSize)
	}
	data, err = d.DecodeAll(data, make([]byte, 0, limit))
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		err = errors.New("document is too long")
	}
	return data, err
}

// envelope is wire.Envelope with its payload as text.
type envelope struct {
	Text      string `json:"text"`
	Signature []byte `json:"signature"`
	KeyID     string `json:"keyID"`
}

// serveCoded answers a control request, compressed where the caller takes it.
func serveCoded(w http.ResponseWriter, r *http.Request, limit int64, next http.Handler) {
	w.Header().Set(headerCoding, codingZstd)
	if r.Header.Get("Content-Encoding") == codingZstd {
		data, err := decompress(r.Body, limit)
		if err != nil {
			problem(w, http.StatusBadRequest, err)
			return
		}
		r.Header.Del("Content-Encoding")
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(data)), int64(len(data))
	}
	if r.Header.Get("Accept-Encoding") != codingZstd {
		next.ServeHTTP(w, r)
		return
	}
	held := &heldAnswer{ResponseWriter: w, status: http.StatusOK}
	next.ServeHTTP(held, r)
	data := held.body.Bytes()
	if held.status == http.StatusOK {
		w.Header()["Content-Type"] = nil // the path says it
	}
	switch {
	case held.status != http.StatusOK:
	case held.isText:
		w.Header().Set("Content-Type", envelopeType)
	case r.URL.Path == wire.PathDesired:
		data = asText(w, data)
	}
	if len(data) >= plainBelow {
		if packed, err := compress(data); err == nil && len(packed) < len(data) {
			data = packed
			w.Header().Set("Content-Encoding", codingZstd)
		}
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	w.WriteHeader(held.status)
	_, _ = w.Write(data)
}

// asText writes an envelope so that its payload can be compressed.
func asText(w http.ResponseWriter, data []byte) []byte {
	var env wire.Envelope
	if json.Unmarshal(data, &env) != nil || !utf8.Valid(env.Payload) { // what is no text would come out as something else
		return data
	}
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	text := envelope{string(env.Payload), env.Signature, env.KeyID}
	if e.Encode(text) != nil {
		return data
	}
	w.Header().Set("Content-Type", envelopeType)
	return out.Bytes()
}

// EnvelopeFor returns the value whose JSON a handler of wire.PathDesired may write to w in place of env. The listener
// then does not have to decode the answer and encode it again.
func EnvelopeFor(w http.ResponseWriter, env wire.Envelope) any {
	held, ok := w.(*heldAnswer)
	if !ok || !utf8.Valid(env.Payload) {
		return env
	}
	held.isText = true
	return envelope{string(env.Payload), env.Signature, env.KeyID}
}

// heldAnswer keeps the body of an answer back.
type heldAnswer struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
	isText bool // see EnvelopeFor
}

func (h *heldAnswer) WriteHeader(status int)      { h.status = status }
func (h *heldAnswer) Write(p []byte) (int, error) { return h.body.Write(p) }

// encodeRequest compresses the body of a request to a hub that reads such.
func encodeRequest(r *http.Request) (*http.Request, error) {
	if r.ContentLength < plainBelow || r.GetBody == nil || r.Header.Get("Content-Encoding") != "" {
		return r, nil
	}
	body, err := r.GetBody()
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	packed, err := compress(data)
	if err != nil || len(packed) >= len(data) {
		return r, nil //nolint:nilerr // it goes as it is
	}
	r.Header.Set("Content-Encoding", codingZstd)
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(packed)), int64(len(packed))
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(packed)), nil }
	return r, nil
}

// decodeAnswer makes plain JSON of what came.
func decodeAnswer(answer *http.Response, limit int64) error {
	text := answer.Header.Get("Content-Type") == envelopeType
	if answer.Header.Get("Content-Encoding") != codingZstd && !text {
		return nil
	}
	defer answer.Body.Close()
	var data []byte
	var err error
	if answer.Header.Get("Content-Encoding") == codingZstd {
		data, err = decompress(answer.Body, limit)
	} else {
		data, err = io.ReadAll(io.LimitReader(answer.Body, limit))
	}
	if err != nil {
		return err
	}
	if text {
		var env envelope
		if err := wire.Unmarshal(data, &env); err != nil {
			return err
		}
		if data, err = json.Marshal(wire.Envelope{Payload: []byte(env.Text), Signature: env.Signature, KeyID: env.KeyID}); err != nil {
			return err
		}
	}
	answer.Header.Del("Content-Encoding")
	answer.Header.Set("Content-Type", "application/json")
	answer.Body, answer.ContentLength = io.NopCloser(bytes.NewReader(data)), int64(len(data))
	return nil
}

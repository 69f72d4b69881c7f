package channel

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"time"
)

// isSmall reports whether a request is in memory and fits into one frame.
func isSmall(r *http.Request) bool {
	return r.Body == nil || r.Body == http.NoBody || (r.GetBody != nil && r.ContentLength < frameBytes)
}

// roundTripSmall sends a small request on a new stream, in the caller's goroutine. http.Transport would start three
// goroutines and allocate their buffers, which is most of the cost of a poke. The request is modified.
func roundTripSmall(st *stream, r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	body := &streamBody{stream: st, cause: ctx.Err}
	body.stop = context.AfterFunc(ctx, func() { _ = st.SetReadDeadline(time.Unix(1, 0)) })
	timeout := time.AfterFunc(answerTimeout, func() { _ = st.SetReadDeadline(time.Unix(1, 0)) })
	defer timeout.Stop()
	r.Close = true
	request := bytes.NewBuffer(make([]byte, 0, 256+r.ContentLength))
	err := r.Write(request)
	if err == nil {
		_, err = st.Write(request.Bytes())
	}
	var answer *http.Response
	limited := &io.LimitedReader{R: st, N: headerBytes}
	if err == nil {
		answer, err = http.ReadResponse(bufio.NewReaderSize(limited, 1<<10), r)
	}
	if err != nil {
		_ = body.Close()
		return nil, errors.Join(ctx.Err(), err)
	}
	limited.N = math.MaxInt64
	body.from, answer.Body = answer.Body, body
	return answer, nil
}

// streamBody is the body of an answer. Closing it closes the stream without reading the rest.
type streamBody struct {
	stream *stream
	from   io.Reader
	cause  func() error // of the request's context
	stop   func() bool
}

func (b *streamBody) Read(p []byte) (int, error) {
	n, err := b.from.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = errors.Join(b.cause(), err)
	}
	return n, err
}

func (b *streamBody) Close() error {
	b.stop()
	return b.stream.Close()
}

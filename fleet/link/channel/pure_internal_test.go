package channel

import (
	"bytes"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"time"
)

func TestKeepaliveLearns(t *testing.T) {
	k := NewKeepalive()
	for range 20 {
		k.Held(k.Pause())
	}
	if k.Pause() != KeepaliveMax {
		t.Fatalf("a path that holds is pinged every %s", k.Pause())
	}
	const limit = 4 * time.Minute // a firewall that forgets
	deaths := 0
	for range 200 {
		if p := k.Pause(); p > limit {
			k.Died(p)
			deaths++
		} else {
			k.Held(p)
		}
	}
	if p := k.Pause(); p > limit || p < limit/2 || deaths > 6 {
		t.Errorf("after %d deaths: every %s, the path holds for %s", deaths, p, limit)
	}
	k.Bound(10*time.Second, 20*time.Second)
	if k.Pause() != 20*time.Second {
		t.Errorf("bounds do not count: %s", k.Pause())
	}
}

// The kubelet sends the headers of a log with its first line, which may be written tomorrow.
func TestQuietLogsAreWaitedFor(t *testing.T) {
	l := NewListener(ListenerConfig{Log: slog.New(slog.DiscardHandler)})
	defer l.Stop()
	if most := l.transport.ResponseHeaderTimeout; most != 0 {
		t.Errorf("a site may take %s to answer", most)
	}
}

func TestBackoff(t *testing.T) {
	one := func() float64 { return 1 }
	zero := func() float64 { return 0 }
	for _, row := range []struct {
		name        string
		b           backoff
		least, most time.Duration
	}{
		{"a line that was cut", backoff{failures: 1}, 0, time.Second},
		{"with ten thousand others", backoff{failures: 1, over: 33 * time.Second}, 0, 33 * time.Second},
		{"while the hub restarts", backoff{failures: 4, over: 33 * time.Second}, 33 * time.Second / 4, 33 * time.Second},
		{"again and again", backoff{failures: 12, over: 33 * time.Second}, retryMost / 4, retryMost},
		{"for ever", backoff{failures: 1 << 30}, retryMost / 4, retryMost},
		{"refused", backoff{failures: 1, refused: true}, retryRefused / 4, retryRefused},
		{"asked to", backoff{failures: 9, after: 7 * time.Second}, 7 * time.Second, 8 * time.Second},
	} {
		if least, most := row.b.next(zero), row.b.next(one); least != row.least || most != row.most {
			t.Errorf("%s: between %s and %s", row.name, least, most)
		}
	}
}

// Whatever comes as a compressed document, no more than its limit comes out.
func FuzzCoding(f *testing.F) {
	const limit = 4 << 10
	for _, plain := range [][]byte{[]byte(`{"text":"{}","signature":"AA==","keyID":"a"}`), make([]byte, limit+1)} {
		packed, err := compress(plain)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(packed)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if data, err := decompress(bytes.NewReader(body), limit); err == nil && len(data) > limit {
			t.Errorf("%d bytes have come out", len(data))
		}
		for _, coding := range []string{"", codingZstd} {
			answer := &http.Response{Header: http.Header{"Content-Type": {envelopeType}, "Content-Encoding": {coding}}, Body: io.NopCloser(bytes.NewReader(body))}
			if decodeAnswer(answer, limit) == nil && answer.ContentLength > 8*limit { // JSON writes a byte as six at most
				t.Errorf("an envelope of %d bytes", answer.ContentLength)
			}
		}
	})
}

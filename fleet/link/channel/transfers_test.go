package channel_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
)

func TestTelemetryGoesBehindTransfers(t *testing.T) {
	for name, path := range map[string]string{"backup": wire.PathBackups + "x", "blob": wire.PathBlobs + "x"} {
		t.Run(name, func(t *testing.T) {
			h := startHub(t, nil)
			h.handle(func(w http.ResponseWriter, r *http.Request) {
				if n, _ := io.Copy(io.Discard, r.Body); n == 0 {
					_, _ = io.WriteString(w, "a blob")
				}
			})
			s := h.site(t, "store-1", "n1", 1, nil)
			s.online(t)
			post := func(path string, size int) {
				answer, err := s.http.Post(channel.BaseURL+path, "", bytes.NewReader(make([]byte, size)))
				if err == nil {
					_, err = io.Copy(io.Discard, answer.Body)
					err = errors.Join(err, answer.Body.Close())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			post(path, map[string]int{"backup": 100}[name])
			began := time.Now()
			if post(wire.PathTelemetry, 2<<10); time.Since(began) < time.Second {
				t.Error("telemetry has not waited")
			}
		})
	}
}

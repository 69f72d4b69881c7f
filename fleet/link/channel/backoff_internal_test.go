package channel

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// longestGap runs a client for a day, and returns the longest time between the starts of two attempts.
func longestGap(t *testing.T, dial dialFunc) (longest time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		last := time.Now()
		c := NewClient(ClientConfig{
			URL:      "https://hub.test",
			Identity: func() (Identity, error) { return Identity{TLS: &tls.Config{}}, nil },
			Hello:    func() wire.Hello { return wire.Hello{Site: "shop"} },
			Proxy:    func(*http.Request) (*url.URL, error) { return nil, nil },
			Log:      slog.New(slog.DiscardHandler),
			Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
				mu.Lock()
				longest, last = max(longest, time.Since(last)), time.Now()
				mu.Unlock()
				return dial(ctx, network, address)
			},
		})
		c.Obey(wire.Welcome{ReconnectOver: 34}) // as in a fleet of 10,000
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()
		err := c.Run(ctx, func() {})
		if err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute) // the last dial ends
	})
	return longest
}

func TestAttemptsStayFrequentDuringACut(t *testing.T) {
	for name, dial := range map[string]dialFunc{
		"no route": func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ENETUNREACH },
		"no DNS": func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.DNSError{Name: "hub.test", IsTemporary: true}
		},
		"packets vanish": func(context.Context, string, string) (net.Conn, error) {
			time.Sleep(30 * time.Second)
			return nil, syscall.ETIMEDOUT
		},
	} {
		gap := longestGap(t, dial)
		if gap < 30*time.Second || gap > time.Minute {
			t.Errorf("%s: attempts are up to %s apart", name, gap)
		}
	}
}

func TestAttemptsBecomeRareAtAFailingHub(t *testing.T) {
	gap := longestGap(t, func(context.Context, string, string) (net.Conn, error) {
		site, hub := net.Pipe()
		return site, hub.Close()
	})
	if gap < retryMost/2 {
		t.Errorf("attempts are at most %s apart", gap)
	}
}

func TestAnErrorAfterACutIsRetriedSoon(t *testing.T) {
	state := NewClient(ClientConfig{}).after(backoff{failures: 1000, unreached: true}, false, io.EOF)
	pause := state.next(func() float64 { return 1 })
	if pause != retryFirst {
		t.Errorf("the pause is %s", pause)
	}
}

package sim

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// What is sent over a line and comes back takes at least as long as the line says, and over one that is cut it never comes.
func TestLine(t *testing.T) {
	for _, row := range []struct {
		name  string
		line  Line
		least time.Duration
		cut   bool
	}{
		{name: "latency", line: Line{Latency: 50 * time.Millisecond}, least: 100 * time.Millisecond},
		{name: "bandwidth", line: Line{BytesPerSecond: 10_000}, least: 200 * time.Millisecond},
		{name: "loss", line: Line{Loss: 1}, least: 400 * time.Millisecond},
		{name: "cuts", line: Line{CutEvery: time.Microsecond, Latency: 100 * time.Millisecond}, cut: true},
	} {
		t.Run(row.name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			go func() {
				if far, err := l.Accept(); err == nil {
					defer far.Close()
					_, _ = io.Copy(far, far)
				}
			}()
			conn, err := row.line.dialer(&meter{})(t.Context(), "tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			began, data := time.Now(), make([]byte, 1000)
			if row.cut {
				_ = conn.SetReadDeadline(began.Add(time.Second))
			}
			if _, err = conn.Write(data); err == nil {
				_, err = io.ReadFull(conn, data)
			}
			if took := time.Since(began); errors.Is(err, os.ErrDeadlineExceeded) != row.cut || took < row.least {
				t.Errorf("after %s: %v", took, err)
			}
		})
	}
}

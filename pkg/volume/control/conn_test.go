package control_test

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/record"
)

func pair(t *testing.T) (a, b *control.Conn) {
	t.Helper()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	checktest.NoError(t, err)
	var conns [2]*control.Conn
	for i, fd := range fds {
		file := os.NewFile(uintptr(fd), "socket")
		conn, err := net.FileConn(file)
		checktest.NoError(t, errors.Join(err, file.Close()))
		conns[i] = control.NewConn(conn.(*net.UnixConn))
		t.Cleanup(conns[i].Release)
	}
	return conns[0], conns[1]
}

// A replicator of an earlier release reads these bytes, so they must not change.
const write = "AVC1\x00\x00\x00\x23\x00\x00\x00\x04" + `{"operation":"write","offset":4096}` + "data"

func TestMessageFormat(t *testing.T) {
	a, b := pair(t)
	checktest.NoError(t, a.Send(control.Request{Operation: control.OpWrite, Offset: 4096}, []byte("data")))
	a.Release()
	var got bytes.Buffer
	if _, err := got.ReadFrom(b.UnixConn); err != nil || got.String() != write {
		t.Errorf("got %q: %v", got.String(), err)
	}
}

func TestErrorKeepsItsKindAndRemedy(t *testing.T) {
	got := control.NewError(remedy.Wrap(fmt.Errorf("swap: %w", record.ErrConflict), "wait 100%%")).Err()
	if !errors.Is(got, record.ErrConflict) || errors.Is(got, control.ErrInUse) || remedy.Of(got) != "wait 100%" {
		t.Errorf("got %v with the remedy %q", got, remedy.Of(got))
	}
	if err := control.NewError(nil).Err(); err != nil {
		t.Errorf("nil became %v", err)
	}
}

func FuzzReceive(f *testing.F) {
	for _, seed := range []string{write, write[:20], "AVC1\xff\xff\xff\xff\x00\x00\x00\x00", "GET / HTTP/1.1\r\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		a, b := pair(t)
		go func() {
			_, _ = a.Write(input)
			_ = a.CloseWrite()
		}()
		var update control.Update
		if data, err := b.Receive(&update); err == nil && !bytes.Contains(input, data) {
			t.Errorf("received %q, which was not sent", data)
		}
	})
}

package hub

import (
	"context"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// crowded is a listener that cannot accept now and then, as when this process has too many open files.
type crowded struct {
	net.Listener
	calls atomic.Int32
}

func (c *crowded) Accept() (net.Conn, error) {
	if c.calls.Add(1)%2 == 1 {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", syscall.EMFILE)}
	}
	return c.Listener.Accept()
}

// Before the door opens the hub reaches itself and nobody else does; those who came early are let in then.
func TestDoor(t *testing.T) {
	public, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d, err := newDoor(context.Background(), &crowded{Listener: public})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan struct{})
	go func() { // says hello to everybody
		defer close(served)
		for {
			conn, err := d.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write([]byte("hello"))
			_ = conn.Close()
		}
	}()
	call := func(address string) net.Conn {
		t.Helper()
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	hears := func(conn net.Conn) string {
		t.Helper()
		_ = conn.SetReadDeadline(time.Now().Add(30 * time.Second))
		data, err := io.ReadAll(conn)
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	early := call(public.Addr().String())
	if got := hears(call(d.Addr().String())); got != "hello" {
		t.Errorf("the hub hears %q of itself", got)
	}
	_ = early.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := early.Read(make([]byte, 1)); err == nil {
		t.Errorf("the public hears %d bytes before the door is open", n)
	}
	d.open()
	d.open() // once is enough
	if got := hears(early); got != "hello" {
		t.Errorf("who came early hears %q", got)
	}
	if got := hears(call(public.Addr().String())); got != "hello" {
		t.Errorf("who came later hears %q", got)
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
	<-served
	d.wg.Wait()
	for _, address := range []string{public.Addr().String(), d.Addr().String()} {
		if conn, err := net.DialTimeout("tcp", address, time.Second); err == nil {
			conn.Close()
			t.Errorf("%s is open after the close", address)
		}
	}
}

package formation_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation"
)

// Whoever accepts may be busy with a connection at the moment at which it closes the listener. It hears of that at the next one.
func TestAClosedListenerStaysClosed(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	b := s.add()
	s.start(b)
	peers := b.PeerNet(nil)
	for range 2 {
		if err := errors.Join(peers.Close(), peers.Close()); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() {
			_, err := peers.Accept()
			ended <- err
		}()
		select {
		case err := <-ended:
			if !errors.Is(err, net.ErrClosed) {
				t.Error(err)
			}
		case <-time.After(30 * time.Second):
			t.Fatal("it waits for a connection")
		}
		peers.Reopen()
	}
}

func TestPeersConnectByKey(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	for range 3 {
		s.add()
	}
	hints := s.hints()
	for _, b := range s.list {
		s.start(b, hints...)
	}
	for _, b := range s.list {
		b.await(t)
	}
	members := func(which ...*testBox) func() map[uint64]string {
		return func() map[uint64]string {
			m := map[uint64]string{}
			for _, b := range which {
				m[b.MemberID()] = b.Fingerprint()
			}
			return m
		}
	}
	a, b, c := s.list[0], s.list[1], s.list[2]
	net1 := a.PeerNet(members(a, b))
	net1.Farewell = func(greeting []byte) []byte {
		if string(greeting) != "hello" {
			return nil
		}
		return []byte("gone")
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- net1.Run(ctx, func() {}) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	net2, net3 := b.PeerNet(members(a, b)), c.PeerNet(members(a, b))
	try := func(from *formation.PeerNet) error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		conn, err := from.Dial(ctx, a.Fingerprint())
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
		if _, err := io.WriteString(conn, "hello"); err != nil {
			return err
		}
		_, err = io.ReadFull(conn, make([]byte, 5))
		return err
	}
	if err := try(net2); err == nil {
		t.Error("connected before anybody accepts")
	}
	var verified, refused error
	go func() {
		for {
			conn, err := net1.Accept()
			if err != nil {
				return
			}
			verified, refused = net1.Verify(conn, b.MemberID()), net1.Verify(conn, a.MemberID())
			_, _ = io.CopyN(conn, conn, 5)
			conn.Close()
		}
	}()
	deadline := time.Now().Add(30 * time.Second)
	for err := try(net2); err != nil; err = try(net2) {
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	if verified != nil || refused == nil {
		t.Errorf("verified: %v; as another member: %v", verified, refused)
	}
	if err := try(net3); err == nil {
		t.Error("a box that is no member was let in")
	}
	conn, err := net3.Dial(t.Context(), a.Fingerprint())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := io.WriteString(conn, "hello"); err != nil {
		t.Fatal(err)
	}
	if said, err := io.ReadAll(conn); string(said) != "gone" {
		t.Errorf("a box that was put out is told %q, %v", said, err)
	}
	if _, err := net2.Dial(t.Context(), hex.EncodeToString(make([]byte, sha256.Size))); err == nil {
		t.Error("reached a box that nobody knows")
	}
}

// deaf writes and hears nothing.
type deaf struct{ net.Conn }

func (deaf) Read([]byte) (int, error) { return 0, io.EOF }

// Anybody on the LAN, and any pod, can begin handshakes and never end them. Members get in all the same.
func TestStalledHandshakesKeepNoMemberOut(t *testing.T) {
	s := &boxes{t: t, token: siteToken(t, 3)}
	a, b := s.add(), s.add()
	for _, box := range s.list {
		s.start(box, s.hints()...)
	}
	b.waitsFor(t, "2 of 3 servers are here")
	members := func() map[uint64]string {
		return map[uint64]string{a.MemberID(): a.Fingerprint(), b.MemberID(): b.Fingerprint()}
	}
	peers := a.PeerNet(members)
	ctx, cancel := context.WithCancel(context.Background())
	done, accepted := make(chan error, 1), make(chan net.Conn, 1)
	go func() { done <- peers.Run(ctx, func() {}) }()
	go func() {
		conn, err := peers.Accept()
		if err == nil {
			accepted <- conn
		}
	}()
	defer func() {
		cancel()
		if err := errors.Join(<-done, peers.Close()); err != nil {
			t.Error(err)
		}
	}()
	for range formation.MaxPeerWaiting {
		raw, err := net.Dial("tcp", a.listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer raw.Close()
		stalled := tls.Client(deaf{raw}, &tls.Config{NextProtos: []string{formation.PeerProtocol}, InsecureSkipVerify: true})
		if err := stalled.HandshakeContext(t.Context()); !errors.Is(err, io.EOF) {
			t.Fatalf("the greeting: %v", err)
		}
	}
	conn, err := b.PeerNet(members).Dial(t.Context(), a.Fingerprint())
	if err != nil {
		t.Fatalf("a member is kept out: %v", err)
	}
	defer conn.Close()
	select {
	case theirs := <-accepted:
		theirs.Close()
	case <-time.After(30 * time.Second):
		t.Error("a member is kept out")
	}
}

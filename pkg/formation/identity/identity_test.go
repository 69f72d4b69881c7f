package identity_test

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"net"
	"os"
	"testing"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/identity"
)

func makeIdentity(t testing.TB, dir string) identity.Identity {
	t.Helper()
	id, err := identity.Make(dir)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestLivesOnDisk(t *testing.T) {
	dir := t.TempDir()
	if _, err := identity.Load(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("an empty folder: %v", err)
	}
	made := makeIdentity(t, dir)
	if !identity.Valid(made.Fingerprint()) || made.MemberID() == 0 {
		t.Errorf("fingerprint %q, member %x", made.Fingerprint(), made.MemberID())
	}
	key, cert := identity.Files(dir)
	if info, err := os.Stat(key); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key file: %v, %v", info.Mode(), err)
	}
	for _, spoil := range []func() error{
		func() error { return nil },
		func() error { return os.Remove(cert) },
		func() error { return os.WriteFile(cert, []byte("x"), 0o644) },
	} {
		if err := spoil(); err != nil {
			t.Fatal(err)
		}
		again, err := identity.Load(dir)
		if err != nil || again.Fingerprint() != made.Fingerprint() {
			t.Errorf("%v: %s, not %s", err, again.Fingerprint(), made.Fingerprint())
		}
	}
	if err := os.WriteFile(key, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := identity.Load(dir); err == nil || remedy.Of(err) == "" {
		t.Errorf("damaged key: %v", err)
	}
	if other := makeIdentity(t, dir); other.Fingerprint() == made.Fingerprint() {
		t.Error("the same key twice")
	}
}

func TestConnectionsKnowTheOtherBox(t *testing.T) {
	a, b, c := makeIdentity(t, t.TempDir()), makeIdentity(t, t.TempDir()), makeIdentity(t, t.TempDir())
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	seen := make(chan string, 1)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			server := tls.Server(conn, a.ServerTLS("x/1"))
			got := ""
			if server.Handshake() == nil {
				got, _ = identity.OfPeer(server.ConnectionState())
			}
			seen <- got
			_ = server.Close()
		}
	}()
	for _, row := range []struct {
		name   string
		config *tls.Config
		want   error
		server string
	}{
		{"anybody", b.ClientTLS("x/1", ""), nil, b.Fingerprint()},
		{"the right one", b.ClientTLS("x/1", a.Fingerprint()), nil, b.Fingerprint()},
		{"another one", b.ClientTLS("x/1", c.Fingerprint()), identity.ErrOtherBox, ""},
		{"without certificate", &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"x/1"}}, nil, ""},
	} {
		conn, err := tls.Dial("tcp", l.Addr().String(), row.config)
		if row.want != nil && !errors.Is(err, row.want) {
			t.Errorf("%s: %v", row.name, err)
		}
		if row.want == nil && err != nil {
			t.Errorf("%s: %v", row.name, err)
		}
		if got := <-seen; got != row.server {
			t.Errorf("%s: the server sees %q", row.name, got)
		}
		if conn != nil {
			_ = conn.Close()
		}
	}
}

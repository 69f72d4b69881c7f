package gitclient_test

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/go-git/go-git/v5/plumbing/transport"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/atollhq/atoll/fleet/git/gitclient"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

func newSigner(kind string) ssh.Signer {
	var key crypto.Signer
	switch kind {
	case "rsa":
		key = checktest.Must(rsa.GenerateKey(rand.Reader, 2048))
	case "ecdsa":
		key = checktest.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	default:
		key = ed25519.NewKeyFromSeed([]byte(rand.Text() + rand.Text())[:ed25519.SeedSize])
	}
	return checktest.Must(ssh.NewSignerFromSigner(key))
}

func newIdentity() []byte {
	return pem.EncodeToMemory(checktest.Must(ssh.MarshalPrivateKey(checktest.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), "")))
}

func listen(t *testing.T, serve func(net.Conn)) string {
	listener := checktest.Must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				serve(conn)
				_ = conn.Close()
			}()
		}
	}()
	return listener.Addr().String()
}

// echoHost lets anybody in, and fails each command with its own text on stderr.
func echoHost(t *testing.T, keys ...ssh.Signer) string {
	config := &ssh.ServerConfig{NoClientAuth: true}
	for _, key := range keys {
		config.AddHostKey(key)
	}
	return listen(t, func(conn net.Conn) {
		_, channels, _, err := ssh.NewServerConn(conn, config)
		if err != nil {
			return
		}
		for c := range channels {
			channel, requests, err := c.Accept()
			if err != nil {
				return
			}
			r := <-requests
			_ = r.Reply(true, nil)
			_, _ = channel.Stderr().Write(r.Payload[4:])
			_ = channel.Close()
		}
	})
}

func open(t *testing.T, url, knownHosts string, handshake time.Duration) error {
	endpoint := checktest.Must(transport.NewEndpoint(url))
	config, err := gitclient.SSH{Identity: newIdentity(), KnownHosts: []byte(knownHosts), Handshake: handshake}.Config(endpoint)
	if err == nil {
		_, err = gitclient.OpenSSH(t.Context(), endpoint, config)
	}
	return err
}

func line(host string, key ssh.Signer) string {
	return host + " " + string(ssh.MarshalAuthorizedKey(key.PublicKey()))
}

func TestKnownHosts(t *testing.T) {
	ed, ec, rs, ca, stranger := newSigner("ed25519"), newSigner("ecdsa"), newSigner("rsa"), newSigner("ed25519"), newSigner("ecdsa")
	certified := func(principal string) string {
		cert := &ssh.Certificate{Key: ed.PublicKey(), CertType: ssh.HostCert, ValidPrincipals: []string{principal}, ValidBefore: ssh.CertTimeInfinity}
		checktest.NoError(t, cert.SignCert(rand.Reader, ca))
		return echoHost(t, ed, checktest.Must(ssh.NewCertSigner(cert, ed)))
	}
	host := echoHost(t, rs, ec, ed)
	name := knownhosts.Normalize(host)
	const accepted = "git-upload-pack"
	for title, row := range map[string]struct{ host, file, want string }{
		"only ed25519":          {host, line(name, ed), accepted},
		"only ECDSA":            {host, line(name, ec), accepted},
		"only RSA":              {host, line(name, rs), accepted},
		"under another name":    {host, line("git.example", ed), accepted},
		"among other hosts":     {host, line("other.example", stranger) + line(name, ed), accepted},
		"hashed among others":   {host, line("other.example", stranger) + line(knownhosts.HashHostname(name), ed), accepted},
		"saved on Windows":      {host, "\ufeff# comment\r\n" + strings.TrimSpace(line(name, ed)) + "\r\n", accepted},
		"a CA":                  {certified("127.0.0.1"), line("@cert-authority *", ca), accepted},
		"another host's cert":   {certified("other.example"), line("@cert-authority *", ca), "not in the set of valid principals"},
		"a CA's key is no host": {host, line("@cert-authority *", ed) + line(name, ca), "does not list"},
		"a revoked CA":          {certified("127.0.0.1"), line("@cert-authority *", ca) + line("@revoked *", ca), "revokes"},
		"a revoked key":         {host, line(name, ed) + line("@revoked *", ed), "revokes"},
		"another key":           {host, line(name, stranger), "does not list"},
		"another type":          {echoHost(t, rs), line(name, ed), "no host key of a type that known_hosts lists"},
		"only comments":         {host, "# nothing\n", "lists no key"},
	} {
		if err := open(t, "ssh://"+row.host+"/r", row.file, 0); !strings.Contains(fmt.Sprint(err), row.want) {
			t.Errorf("%s: %v (try: %s), want %q", title, err, remedy.Of(err), row.want)
		}
	}
}

func TestPathsReachTheServer(t *testing.T) {
	key := newSigner("ed25519")
	host := echoHost(t, key)
	for url, path := range map[string]string{
		"git@" + host + ":/srv/git/shops.git": `'/srv/git/shops.git'`,
		"git@" + host + ":v3/org/shops/fleet": `'v3/org/shops/fleet'`,
		"ssh://" + host + "/~ann/shops":       `'~ann/shops'`,
		"ssh://" + host + "/ann's%20$shops!":  `'/ann'\''s $shops'\!''`,
	} {
		err := open(t, url, line("any", key), 0)
		if want := fmt.Sprintf("%q", "git-upload-pack "+path); !errors.Is(err, transport.ErrRepositoryNotFound) || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: %v, want %s", url, err, want)
		}
	}
}

func TestSilentServer(t *testing.T) {
	closed := make(chan struct{})
	host := listen(t, func(conn net.Conn) {
		_, _ = io.Copy(io.Discard, conn)
		close(closed)
	})
	err := open(t, "ssh://"+host+"/r", line("any", newSigner("ed25519")), 300*time.Millisecond)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "ssh handshake") {
		t.Fatalf("got %v", err)
	}
	<-closed
}

func FuzzKnownHosts(f *testing.F) {
	key := newSigner("ed25519")
	f.Add(line("a,b", key) + line("@revoked *", key) + line("@cert-authority |1|c2FsdA==|aGFzaA==", key))
	identity := newIdentity()
	endpoint := checktest.Must(transport.NewEndpoint("git@127.0.0.1:r"))
	unknown := newSigner("ecdsa").PublicKey()
	f.Fuzz(func(t *testing.T, file string) {
		config, err := gitclient.SSH{Identity: identity, KnownHosts: []byte(file)}.Config(endpoint)
		if err == nil && (len(config.HostKeyAlgorithms) == 0 || config.HostKeyCallback("127.0.0.1:22", &net.TCPAddr{}, unknown) == nil) {
			t.Errorf("algorithms %v, or an unknown key was accepted", config.HostKeyAlgorithms)
		}
	})
}

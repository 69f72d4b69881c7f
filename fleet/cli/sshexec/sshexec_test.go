package sshexec_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/atollhq/atoll/fleet/cli/sshexec"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/config"
)

const password = `a "pass' $(word)`

// The forms of sudo. tests/fleet has Debian's own, under Debian's sshd.
const (
	sudoAsks     = `for try in 1 2 3; do printf %s "$3" >&2; IFS= read -r p || exit 1; [ "$p" != "$PASSWORD" ] || { shift 4; exec "$@"; }; done; exit 1`
	sudoNoPasswd = `shift 4; exec "$@"`
	sudoDenies   = `echo 'admin is not in the sudoers file' >&2; exit 1`
)

func newKey() ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	checktest.Must(rand.Read(seed))
	return ed25519.NewKeyFromSeed(seed)
}

// server runs commands in a real shell, as a user who seems not to be root.
type server struct {
	target    sshexec.Target
	ecdsaKey  ssh.Signer
	passwords atomic.Int32 // how many it was sent
}

func newServer(t *testing.T, sudo string) *server {
	t.Helper()
	bin := t.TempDir()
	for name, script := range map[string]string{"id": "echo 1000", "sudo": sudo} {
		checktest.NoError(t, os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	}
	s := &server{ecdsaKey: checktest.Must(ssh.NewSignerFromKey(checktest.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))))}
	check := func(given string) (*ssh.Permissions, error) {
		if s.passwords.Add(1); given != password {
			return nil, errors.New("wrong password")
		}
		return &ssh.Permissions{}, nil
	}
	cfg := &ssh.ServerConfig{
		PasswordCallback:  func(_ ssh.ConnMetadata, given []byte) (*ssh.Permissions, error) { return check(string(given)) },
		PublicKeyCallback: func(ssh.ConnMetadata, ssh.PublicKey) (*ssh.Permissions, error) { return &ssh.Permissions{}, nil },
		KeyboardInteractiveCallback: func(_ ssh.ConnMetadata, ask ssh.KeyboardInteractiveChallenge) (*ssh.Permissions, error) {
			answers, err := ask("", "", []string{"Password:"}, []bool{false})
			if err != nil {
				return nil, err
			}
			return check(answers[0])
		},
	}
	cfg.AddHostKey(checktest.Must(ssh.NewSignerFromKey(newKey())))
	cfg.AddHostKey(s.ecdsaKey)
	listener := checktest.Must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go serve(conn, cfg, []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "PASSWORD=" + password})
		}
	}()
	s.target = sshexec.Target{
		Address: "till.test:22", User: "admin", Password: config.NewSecret(password),
		Dial: func(context.Context) (net.Conn, error) { return net.Dial("tcp", listener.Addr().String()) },
	}
	return s
}

func serve(conn net.Conn, cfg *ssh.ServerConfig, env []string) {
	_, channels, requests, err := ssh.NewServerConn(conn, cfg)
	if err != nil {
		return
	}
	go ssh.DiscardRequests(requests)
	for offer := range channels {
		channel, requests, err := offer.Accept()
		if err != nil {
			return
		}
		request := <-requests
		_ = request.Reply(true, nil)
		cmd := exec.Command("sh", "-c", string(request.Payload[4:]))
		cmd.Env, cmd.Stdout, cmd.Stderr = env, channel, channel.Stderr()
		stdin := checktest.Must(cmd.StdinPipe())
		go func() { _, _ = io.Copy(stdin, channel); _ = stdin.Close() }()
		_ = cmd.Run()
		_, _ = channel.SendRequest("exit-status", false, []byte{0, 0, 0, byte(cmd.ProcessState.ExitCode())})
		_ = channel.Close()
	}
}

func connect(t *testing.T, target sshexec.Target, file string, acceptNew bool) (*sshexec.Client, error) {
	t.Helper()
	client, err := sshexec.Connect(t.Context(), target, checktest.Must(sshexec.OpenHostKeys(file, acceptNew)))
	if err == nil {
		t.Cleanup(client.Close)
	}
	return client, err
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (text == "" && err != nil) || (text != "" && (err == nil || !strings.Contains(err.Error(), text))) {
		t.Errorf("got error %v, want %q", err, text)
	}
}

func TestHostKeys(t *testing.T) {
	first, second, file := newServer(t, ""), newServer(t, ""), filepath.Join(t.TempDir(), "known_hosts")
	checktest.NoError(t, os.WriteFile(file, []byte("# no line break at the end"), 0o600))
	step := func(target sshexec.Target, acceptNew bool, want string) {
		t.Helper()
		_, err := connect(t, target, file, acceptNew)
		wantError(t, err, want)
	}
	step(first.target, false, "is unknown")
	step(first.target, true, "")
	step(first.target, false, "")
	step(second.target, true, "has changed")
	pinned := second.target
	pinned.Fingerprint = ssh.FingerprintSHA256(first.ecdsaKey.PublicKey())
	step(pinned, true, "differs from the fingerprint")
	if n := second.passwords.Load(); n != 0 {
		t.Errorf("a machine with the wrong key was sent %d passwords", n)
	}
	pinned.Fingerprint = ssh.FingerprintSHA256(second.ecdsaKey.PublicKey()) // not the key that a server presents first
	step(pinned, false, "")

	for _, address := range []string{"till.test:22", "[fd00::1]:22", "10.0.0.1:2222"} {
		otherShop, impostor := second.target, first.target
		otherShop.Network, otherShop.Address, impostor.Network, impostor.Address = "store-2", address, "store-2", address
		step(otherShop, true, "")
		step(otherShop, false, "")
		step(impostor, true, "has changed")
	}
}

func TestWrongPasswordIsSentOnce(t *testing.T) {
	s := newServer(t, "")
	s.target.Password = config.NewSecret("wrong")
	_, err := connect(t, s.target, filepath.Join(t.TempDir(), "known_hosts"), true)
	wantError(t, err, "refused the password of admin")
	if n := s.passwords.Load(); n != 1 {
		t.Errorf("the password was sent %d times", n)
	}
}

func TestSudo(t *testing.T) {
	for _, row := range []struct{ name, sudo, password, want string }{
		{"asks", sudoAsks, password, ""},
		{"does not ask, so the shell must not get the password", sudoNoPasswd, password, ""},
		{"wrong password", sudoAsks, "wrong", "sudo refused the password"},
		{"no password", sudoAsks, "", "sudo needs the password"},
		{"not allowed", sudoDenies, password, "cannot become root: admin is not in the sudoers file"},
	} {
		t.Run(row.name, func(t *testing.T) {
			target := newServer(t, row.sudo).target
			target.Password, target.Keys, target.KeysFirst = config.NewSecret(row.password), []ssh.Signer{checktest.Must(ssh.NewSignerFromKey(newKey()))}, true
			client := checktest.Must(connect(t, target, filepath.Join(t.TempDir(), "known_hosts"), true))
			out, err := client.Run(t.Context(), "echo out; echo err >&2; exit 7")
			wantError(t, err, row.want)
			if err == nil && out != (sshexec.Output{Stdout: "out\n", Stderr: "err\n", ExitCode: 7}) {
				t.Errorf("got %+v", out)
			}
		})
	}
}

func TestRunEndsWithItsContext(t *testing.T) {
	client := checktest.Must(connect(t, newServer(t, "cat >/dev/null").target, filepath.Join(t.TempDir(), "known_hosts"), true))
	ctx, cancel := context.WithTimeoutCause(t.Context(), 50*time.Millisecond, errors.New("too slow"))
	defer cancel()
	_, err := client.Run(ctx, "true")
	wantError(t, err, "too slow")
}

func TestKeyWithPassphrase(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	checktest.NoError(t, os.WriteFile(file, pem.EncodeToMemory(checktest.Must(ssh.MarshalPrivateKeyWithPassphrase(newKey(), "", []byte("secret")))), 0o600))
	_, err := sshexec.NewKeyring(nil).Load(file)
	wantError(t, err, "needs a passphrase")
	asked := 0
	keyring := sshexec.NewKeyring(func(string) ([]byte, error) { asked++; return []byte("secret"), nil })
	if checktest.Must(keyring.Load(file)) != checktest.Must(keyring.Load(file)) || asked != 1 {
		t.Errorf("asked %d times", asked)
	}
}

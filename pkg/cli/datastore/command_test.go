package datastore_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/cli/datastore"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// asProgram makes this test's binary the program that is tested.
const asProgram = "DATASTORE_TEST_AS_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) == "" {
		os.Exit(m.Run())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	command := datastore.Command(datastore.Streams{Out: os.Stdout, Err: os.Stderr})
	argument.InAnyOrder(command)
	app := &cli.App{Name: "atoll", ExitErrHandler: func(*cli.Context, error) {}, Commands: []*cli.Command{command}}
	if err := app.RunContext(ctx, os.Args); err != nil {
		remedy.Fprint(os.Stderr, err)
		os.Exit(1)
	}
}

func program(ctx context.Context, words ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, os.Args[0], append([]string{"datastore"}, words...)...)
	cmd.Env = append(os.Environ(), asProgram+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// ask runs a command to its end and returns what it printed.
func ask(t *testing.T, words ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // for one that should have been refused, and serves
	defer cancel()
	out, err := program(ctx, words...).CombinedOutput()
	return string(out), err
}

func must(t *testing.T, words ...string) string {
	t.Helper()
	out, err := ask(t, words...)
	if err != nil {
		t.Fatalf("atoll datastore %s: %v\n%s", strings.Join(words, " "), err, out)
	}
	return out
}

// serve starts a member, and returns where its end will be told.
func serve(t *testing.T, words ...string) <-chan error {
	t.Helper()
	ended, _ := serveUntil(t, words...)
	return ended
}

// serveUntil starts a member that can be stopped before the test ends.
func serveUntil(t *testing.T, words ...string) (told <-chan error, stop func()) {
	t.Helper()
	cmd := program(context.Background(), words...) // it ends by itself when it is stopped
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended, gone := make(chan error, 1), make(chan struct{})
	go func() {
		ended <- cmd.Wait()
		close(gone)
	}()
	stop = func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		<-gone
	}
	t.Cleanup(stop)
	return ended, stop
}

// join adds a member to the group that answers at a client address, with further flags of `member add`, and runs exactly the command that this prints.
func join(t *testing.T, at, name, peer string, flags ...string) (ended <-chan error) {
	t.Helper()
	said := must(t, slices.Concat([]string{"member", "add", name, peer, "--endpoint", at}, flags)...)
	printed := regexp.MustCompile(`(?s)atoll datastore (--name ` + name + ` .*?)\n\n`).FindStringSubmatch(said)
	if printed == nil {
		t.Fatalf("it does not say how to start the new member:\n%s", said)
	}
	words := strings.Fields(strings.ReplaceAll(printed[1], "\\\n", " "))
	for _, flag := range []string{"--cert-file", "--key-file", "--trusted-ca-file"} { // in the place of the words in capitals
		if i := slices.Index(words, flag); i >= 0 {
			words[i+1] = flags[slices.Index(flags, flag)+1]
		}
	}
	return serve(t, words...)
}

// promote gives a member a vote once it has caught up.
func promote(t *testing.T, at string, words ...string) {
	t.Helper()
	eventually(t, func() error {
		out, err := ask(t, slices.Concat([]string{"member", "promote", "--endpoint", at}, words)...)
		if err != nil {
			return errors.New(out)
		}
		return nil
	})
}

// eventually repeats what may not work yet.
func eventually(t *testing.T, try func() error) {
	t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("not within 30 s: %v", err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// certificates writes an authority and one certificate for this machine, for both directions.
func certificates(t *testing.T) (authority, certificate, key string) {
	t.Helper()
	dir := t.TempDir()
	make := func(name string, template, parent *x509.Certificate, signer *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
		private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		if signer == nil {
			parent, signer = template, private
		}
		template.SerialNumber, template.Subject = big.NewInt(time.Now().UnixNano()), pkix.Name{CommonName: name}
		template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
		der, err := x509.CreateCertificate(rand.Reader, template, parent, &private.PublicKey, signer)
		if err != nil {
			t.Fatal(err)
		}
		secret, err := x509.MarshalECPrivateKey(private)
		if err != nil {
			t.Fatal(err)
		}
		for file, block := range map[string]*pem.Block{name + ".crt": {Type: "CERTIFICATE", Bytes: der}, name + ".key": {Type: "EC PRIVATE KEY", Bytes: secret}} {
			if err := os.WriteFile(filepath.Join(dir, file), pem.EncodeToMemory(block), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return template, private
	}
	ca, signer := make("ca", &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, nil, nil)
	make("member", &x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, ca, signer)
	return filepath.Join(dir, "ca.crt"), filepath.Join(dir, "member.crt"), filepath.Join(dir, "member.key")
}

// TestMembersAndSnapshots takes a group from one member to two, replaces one, and goes back, by the commands that a person would write, with certificates between the members,
// and makes a new group of its snapshot.
func TestMembersAndSnapshots(t *testing.T) {
	authority, certificate, key := certificates(t)
	secure := []string{"--peer-trusted-ca-file", authority, "--peer-cert-file", certificate, "--peer-key-file", key}
	client, peer, metrics := porttest.Reserve(t).String(), porttest.Reserve(t).String(), porttest.Reserve(t).String()
	serve(t, append(secure, "--name", "n1", "--data-dir", t.TempDir(), "--listen-client", client, "--listen-peer", peer, "--listen-metrics", metrics)...)
	eventually(t, func() error { return get("http://"+metrics+"/readyz", "ok") })
	if err := get("http://"+metrics+"/metrics", "\natoll_datastore_is_leader 1\n"); err != nil {
		t.Error(err)
	}
	if err := withoutCertificate(authority, peer); err == nil {
		t.Error("the port for members talks to somebody without a certificate")
	}
	put(t, client, "/a", "1")

	at := []string{"--endpoint", client}
	start := func(name string, instead ...string) (peer, newClient string, ended <-chan error) {
		t.Helper()
		peer, newClient = porttest.Reserve(t).String(), porttest.Reserve(t).String()
		ended = join(t, client, name, peer, append(secure, "--data-dir", t.TempDir(), "--listen-client", newClient)...)
		promote(t, client, append(instead, name)...)
		return peer, newClient, ended
	}
	awaitRemoved := func(name string, ended <-chan error) {
		t.Helper()
		select {
		case err := <-ended:
			if err == nil {
				t.Errorf("%s was removed and ended as if all was well", name)
			}
		case <-time.After(30 * time.Second):
			t.Errorf("%s was removed and still runs", name)
		}
	}
	peer2, client2, ended2 := start("n2")
	if list := must(t, append([]string{"member", "list"}, at...)...); strings.Count(list, " voter ") != 2 || !strings.Contains(list, "https://"+peer2) {
		t.Errorf("members:\n%s", list)
	}
	if list := must(t, "member", "list", "--endpoint", client2, "-o", "json"); !strings.HasPrefix(list, "[{") {
		t.Errorf("members: %s", list)
	}
	_, _, ended3 := start("n3", "--instead-of", "n2")
	if list := must(t, append([]string{"member", "list"}, at...)...); strings.Count(list, " voter ") != 2 || strings.Contains(list, " n2 ") {
		t.Errorf("members after n3 took the place of n2:\n%s", list)
	}
	awaitRemoved("n2", ended2)
	must(t, append([]string{"member", "remove"}, append(at, "n3")...)...)
	awaitRemoved("n3", ended3)

	file, dir := filepath.Join(t.TempDir(), "saved"), filepath.Join(t.TempDir(), "restored")
	must(t, append([]string{"snapshot", "save"}, append(at, file)...)...)
	client3, peer3 := porttest.Reserve(t).String(), porttest.Reserve(t).String()
	must(t, "snapshot", "restore", "--data-dir", dir, "--name", "n3", "--listen-peer", peer3, file)
	serve(t, "--name", "n3", "--data-dir", dir, "--listen-client", client3, "--listen-peer", peer3)
	wantValue(t, client3, "/a", "1")
}

// TestClientCertificates: with an authority for clients, nobody is served without a certificate, and the commands for members work with one.
func TestClientCertificates(t *testing.T) {
	authority, certificate, key := certificates(t)
	secure := []string{"--trusted-ca-file", authority, "--cert-file", certificate, "--key-file", key}
	client := porttest.Reserve(t).String()
	serve(t, append(secure, "--name", "n1", "--data-dir", t.TempDir(), "--listen-client", client, "--listen-peer", porttest.Reserve(t).String())...)
	member := func(words ...string) string {
		t.Helper()
		return must(t, slices.Concat([]string{"member"}, words, []string{"--endpoint", client}, secure)...)
	}
	member("list") // waits until it serves
	second := porttest.Reserve(t).String()
	join(t, client, "n2", porttest.Reserve(t).String(), append(secure, "--data-dir", t.TempDir(), "--listen-client", second)...)
	promote(t, client, append(secure, "n2")...)
	for _, address := range []string{client, second} {
		if err := withoutCertificate(authority, address); err == nil || !strings.Contains(err.Error(), "certificate required") {
			t.Errorf("a client without a certificate at %s: %v", address, err)
		}
	}
	if list := member("list"); strings.Count(list, " voter ") != 2 || !strings.Contains(list, "https://"+client) {
		t.Errorf("members:\n%s", list)
	}
	member("remove", "n2")
	if list := member("list"); strings.Contains(list, " n2 ") {
		t.Errorf("members after n2 was removed:\n%s", list)
	}
}

func connect(t *testing.T, address string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{"http://" + address}, DialTimeout: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func put(t *testing.T, address, key, value string) {
	t.Helper()
	if err := tryPut(t, address, key, value); err != nil {
		t.Fatal(err)
	}
}

func tryPut(t *testing.T, address, key, value string) error {
	t.Helper()
	c := connect(t, address)
	defer c.Close()
	_, err := c.Put(t.Context(), key, value)
	return err
}

// get returns nil if a page holds a text.
func get(url, want string) error {
	answer, err := http.Get(url)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err == nil && (answer.StatusCode != http.StatusOK || !bytes.Contains(body, []byte(want))) {
		err = errors.New(answer.Status + ": " + string(body))
	}
	return err
}

// withoutCertificate speaks TLS to an address, and returns nil if the other side goes on with it.
func withoutCertificate(authority, address string) error {
	pool := x509.NewCertPool()
	data, err := os.ReadFile(authority)
	if err != nil || !pool.AppendCertsFromPEM(data) {
		return nil
	}
	conn, err := tls.Dial("tcp", address, &tls.Config{RootCAs: pool})
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	_, err = conn.Read(make([]byte, 1)) // TLS 1.3 refuses after the handshake
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}

// TestEtcdNeedsNobody: an etcd speaks the API itself.
func TestEtcdNeedsNobody(t *testing.T) {
	out, err := ask(t, "--endpoint", "https://10.0.0.1:2379")
	if err == nil || !strings.Contains(out, "Try:   point clients at https://10.0.0.1:2379") {
		t.Errorf("%v:\n%s", err, out)
	}
}

// What is asked wrongly is refused before anything begins, and before a port is open to more people than it looks.
func TestRefuses(t *testing.T) {
	authority, certificate, key := certificates(t)
	for _, row := range []struct {
		name  string
		words []string
		says  string
	}{
		{"members with an authority alone", []string{"--peer-trusted-ca-file", authority}, "CA without a certificate"},
		{"members without a CA", []string{"--peer-cert-file", certificate, "--peer-key-file", key}, "could pass for a member"},
		{"clients with an authority alone", []string{"--trusted-ca-file", authority}, "CA without a certificate"},
		{"a joiner that knows nobody", []string{"--initial-cluster-state", "existing"}, "needs the addresses of its members"},
		{"another address than its own", []string{"--initial-cluster", "n1=127.0.0.1:1,n2=127.0.0.1:2"}, "has n1 at http://127.0.0.1:1"},
	} {
		t.Run(row.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // for one that is not refused
			defer cancel()
			app := &cli.App{Name: "atoll", ExitErrHandler: func(*cli.Context, error) {}, Commands: []*cli.Command{datastore.Command(datastore.Streams{Out: io.Discard, Err: io.Discard})}}
			words := []string{"atoll", "datastore", "--name", "n1", "--data-dir", t.TempDir(), "--listen-client", porttest.Reserve(t).String(), "--listen-peer", porttest.Reserve(t).String()}
			err := app.RunContext(ctx, append(words, row.words...))
			if asked := new(argument.UsageError); !errors.As(err, asked) || !strings.Contains(err.Error(), row.says) || remedy.Of(err) == "" {
				t.Errorf("%v; want %q in an error of usage with a remedy", err, row.says)
			}
		})
	}
}

// A member without an initial cluster begins a group that is no other's, also if a group once began with the same words.
func TestGroupsOfOneAreNeverTheSame(t *testing.T) {
	seen := map[uint64]bool{}
	peer := porttest.Reserve(t).String()
	for range 2 {
		client := porttest.Reserve(t).String()
		cmd := program(t.Context(), "--name", "n1", "--data-dir", t.TempDir(), "--listen-client", client, "--listen-peer", peer)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		c := connect(t, client)
		defer c.Close()
		eventually(t, func() error {
			list, err := c.MemberList(t.Context())
			if err == nil {
				seen[list.Header.ClusterId], seen[list.Header.MemberId] = true, true
			}
			return err
		})
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	}
	if len(seen) != 4 {
		t.Errorf("two groups share ids: %v", seen)
	}
}

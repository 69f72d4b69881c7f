package gitclient

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing/format/pktline"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/transport"
	gitssh "github.com/go-git/go-git/v5/plumbing/transport/ssh"
	"golang.org/x/crypto/ssh"
	"golang.org/x/net/proxy"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	defaultHandshake = 30 * time.Second
	maxRefsBytes     = 64 << 20 // the list of refs is held in memory
	maxStderrBytes   = 1000
)

// SSH is how to log in to a server.
type SSH struct {
	// Identity is a private key in PEM form and KnownHosts the accepted host keys.
	Identity, KnownHosts []byte
	// Agent uses the user's SSH agent and known_hosts files instead.
	Agent bool
	// Handshake bounds the time from dialling to the server's first answer; 30 s when zero.
	Handshake time.Duration
}

// Config checks the login and returns the configuration for a connection to endpoint.
func (l SSH) Config(endpoint *transport.Endpoint) (*ssh.ClientConfig, error) {
	config, err := l.keys(endpoint)
	if err != nil {
		return nil, err
	}
	config.Timeout = cmp.Or(l.Handshake, defaultHandshake)
	return config, nil
}

func (l SSH) keys(endpoint *transport.Endpoint) (*ssh.ClientConfig, error) {
	if l.Agent {
		return agentConfig(endpoint)
	}
	if len(l.Identity) == 0 || len(l.KnownHosts) == 0 {
		return nil, remedy.Wrap(errors.New("ssh needs a key and the keys of the host"),
			"put identity and known_hosts (see ssh-keyscan) into the source's secret")
	}
	signer, err := ssh.ParsePrivateKey(l.Identity)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read the ssh key: %w", err), "use a private key in PEM form, without a passphrase")
	}
	known, err := parseKnownHosts(l.KnownHosts)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read known_hosts: %w", err), "put the lines that ssh-keyscan prints into the source's secret")
	}
	return &ssh.ClientConfig{
		User: cmp.Or(endpoint.User, "git"), Auth: []ssh.AuthMethod{ssh.PublicKeys(signer)},
		HostKeyCallback: known.check, HostKeyAlgorithms: known.algorithms(addressOf(endpoint)),
	}, nil
}

func agentConfig(endpoint *transport.Endpoint) (*ssh.ClientConfig, error) {
	login, err := gitssh.NewSSHAgentAuth(endpoint.User)
	if err != nil {
		return nil, err
	}
	known, err := gitssh.NewKnownHostsDb()
	if err != nil {
		return nil, err
	}
	login.HostKeyCallback, login.HostKeyAlgorithms = known.HostKeyCallback(), known.HostKeyAlgorithms(addressOf(endpoint))
	return login.ClientConfig()
}

// addressOf returns host:port, after the aliases of the user's ssh_config.
func addressOf(endpoint *transport.Endpoint) string {
	host, port := strings.Trim(endpoint.Host, "[]"), cmp.Or(endpoint.Port, gitssh.DefaultPort)
	if name := gitssh.DefaultSSHConfig.Get(host, "Hostname"); name != "" {
		if configured, err := strconv.Atoi(gitssh.DefaultSSHConfig.Get(host, "Port")); err == nil && port == gitssh.DefaultPort {
			port = configured
		}
		host = name
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// OpenSSH lists the refs of a repository over SSH. The connection ends with ctx. Errors: transport.ErrEmptyRemoteRepository.
func OpenSSH(ctx context.Context, endpoint *transport.Endpoint, config *ssh.ClientConfig) (*Session, error) {
	address := addressOf(endpoint)
	handshake, cancel := context.WithTimeout(ctx, config.Timeout)
	defer cancel()
	conn, err := proxy.Dial(handshake, "tcp", address)
	if err != nil {
		return nil, err
	}
	// Closing the connection is the only way to interrupt package ssh.
	hangUp := func() { _ = conn.Close() }
	stopHandshake := context.AfterFunc(handshake, hangUp)
	stdin, stdout, err := startUploadPack(conn, address, config, endpoint.Path)
	if !stopHandshake() {
		return nil, fmt.Errorf("ssh handshake with %s (limit %s): %w", address, config.Timeout, handshake.Err())
	}
	if err != nil {
		hangUp()
		return nil, err
	}
	stop := context.AfterFunc(ctx, hangUp)
	s := &Session{Refs: packp.NewAdvRefs()}
	s.close = func() {
		// A server logs an error if a client leaves without a request or a flush. After a request stdin is closed.
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		_, _ = stdin.Write(pktline.FlushPkt)
		stop()
		hangUp()
	}
	s.send = func(ctx context.Context, r *packp.UploadPackRequest) (*packp.UploadPackResponse, error) {
		response, err := exchange(stdin, stdout, r)
		if err != nil {
			return nil, cmp.Or(ctx.Err(), err)
		}
		return response, nil
	}
	err = s.Refs.Decode(io.LimitReader(stdout, maxRefsBytes))
	if errors.Is(err, packp.ErrEmptyAdvRefs) || (err == nil && s.Refs.IsEmpty()) {
		err = transport.ErrEmptyRemoteRepository
	}
	if err != nil {
		s.Close()
		return nil, cmp.Or(ctx.Err(), err)
	}
	return s, nil
}

// startUploadPack logs in, starts the server's side of a fetch and waits for its first byte.
func startUploadPack(conn net.Conn, address string, config *ssh.ClientConfig, path string) (io.WriteCloser, io.Reader, error) {
	c, channels, requests, err := ssh.NewClientConn(conn, address, config)
	if mismatch, ok := errors.AsType[*ssh.AlgorithmNegotiationError](err); ok && mismatch.What == "host key" {
		return nil, nil, remedy.Wrap(fmt.Errorf("%s has no host key of a type that known_hosts lists: %w", address, err), rescan)
	}
	if err != nil && strings.Contains(err.Error(), "unable to authenticate") { // package ssh has no type for this error
		return nil, nil, fmt.Errorf("%w: %w", transport.ErrAuthorizationFailed, err)
	}
	if err != nil {
		return nil, nil, err
	}
	session, err := ssh.NewClient(c, channels, requests).NewSession()
	if err != nil {
		return nil, nil, err
	}
	stdin, err := session.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	pipe, err := session.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	var stderr headBuffer
	session.Stderr = &stderr
	if err := session.Start(transport.UploadPackServiceName + " " + shellQuote(path)); err != nil {
		return nil, nil, err
	}
	stdout := bufio.NewReader(pipe)
	if _, err := stdout.Peek(1); err != nil {
		_ = session.Wait() // completes stderr, which says more than the exit status
		return nil, nil, fmt.Errorf("%w: %s says %q", transport.ErrRepositoryNotFound, address, bytes.TrimSpace(stderr))
	}
	return stdin, stdout, nil
}

// shellQuote quotes a path as git does, which is the only form that git-shell accepts.
func shellQuote(path string) string {
	if strings.HasPrefix(path, "/~") { // ssh://host/~user/repository
		path = path[1:]
	}
	return "'" + strings.NewReplacer("'", `'\''`, "!", `'\!'`).Replace(path) + "'"
}

// exchange sends a request, and reads the response up to the pack.
func exchange(stdin io.WriteCloser, stdout io.Reader, r *packp.UploadPackRequest) (*packp.UploadPackResponse, error) {
	var text bytes.Buffer
	err := errors.Join(r.Validate(), r.UploadRequest.Encode(&text), r.UploadHaves.Encode(&text, false),
		pktline.NewEncoder(&text).EncodeString("done\n"))
	if err != nil {
		return nil, err
	}
	if _, err := stdin.Write(text.Bytes()); err != nil {
		return nil, fmt.Errorf("send the request: %w", err)
	}
	_ = stdin.Close() // fails if the server has sent everything and left already
	response := packp.NewUploadPackResponse(r)
	if err := response.Decode(io.NopCloser(stdout)); err != nil {
		return nil, fmt.Errorf("read the response: %w", err)
	}
	return response, nil
}

// headBuffer keeps the beginning of what is written to it.
type headBuffer []byte

func (b *headBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxStderrBytes-len(*b))]...)
	return len(p), nil
}

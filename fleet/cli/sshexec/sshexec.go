// Package sshexec runs shell scripts as root on other machines, over SSH.
//
// The host key is checked before any credential is sent. A script and sudo's password travel on standard input, so
// neither appears in a command line or a file on either machine.
package sshexec

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/config"
)

const (
	loginTimeout      = 45 * time.Second // sshd can wait 20 s for a reverse DNS lookup
	keepAliveInterval = 20 * time.Second
	keepAliveTimeout  = time.Minute
)

// Target is a machine and the way to log in to it.
type Target struct {
	Address string // HOST:PORT
	// Network names the LAN on which Address is valid, if that is not this computer's. Shops use the same private
	// addresses, so known_hosts lists such a machine as NETWORK/HOST.
	Network     string
	Dial        func(ctx context.Context) (net.Conn, error)
	Fingerprint string // of the host key; if set, it replaces the lookup in known_hosts

	User     string
	Password config.Secret // for SSH and for sudo
	Keys     []ssh.Signer
	// KeysFirst tries the keys before the password. Set it only for keys that were chosen for this machine: sshd
	// disconnects after six attempts, which an agent's keys can use up.
	KeysFirst bool
}

func (t Target) knownAs() string {
	host, port, err := net.SplitHostPort(t.Address)
	if t.Network == "" || err != nil {
		return t.Address
	}
	return net.JoinHostPort(t.Network+"/"+host, port)
}

// Client is a connection to one machine.
type Client struct {
	conn     *ssh.Client
	user     string
	password config.Secret
}

// Connect logs in to a machine.
func Connect(ctx context.Context, t Target, hostKeys *HostKeys) (*Client, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, loginTimeout, fmt.Errorf("no answer within %s", loginTimeout))
	defer cancel()
	var mismatch error
	for _, algorithms := range hostKeys.algorithms(t) {
		conn, err := login(ctx, t, hostKeys, algorithms)
		var lacksType *ssh.AlgorithmNegotiationError
		switch {
		case err == nil:
			return &Client{conn: conn, user: t.User, password: t.Password}, nil
		case mismatch == nil && errors.Is(err, errFingerprint):
			mismatch = err
		case mismatch == nil || (!errors.Is(err, errFingerprint) && !errors.As(err, &lacksType)):
			return nil, err
		}
	}
	return nil, mismatch
}

// Close ends the connection.
func (c *Client) Close() { _ = c.conn.Close() }

func login(ctx context.Context, t Target, hostKeys *HostKeys, algorithms []string) (*ssh.Client, error) {
	raw, err := t.Dial(ctx)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()
	verdict := make(chan error, 1) // of the first key exchange, which runs in another goroutine
	attempt := &authentication{target: t}
	conn, channels, requests, err := ssh.NewClientConn(raw, t.Address, &ssh.ClientConfig{
		User: t.User, Auth: attempt.methods(), HostKeyAlgorithms: algorithms,
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			err := hostKeys.check(t, key)
			select {
			case verdict <- err:
			default:
			}
			return err
		},
	})
	if err == nil {
		return ssh.NewClient(conn, channels, requests), nil
	}
	_ = raw.Close()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	} else if len(verdict) > 0 {
		if refused := <-verdict; refused != nil {
			return nil, refused
		}
		return nil, attempt.explain(err)
	}
	return nil, remedy.Wrap(fmt.Errorf("log in: %w", err), "check that sshd listens on this port")
}

// authentication is one attempt to log in.
type authentication struct {
	target       Target
	sentPassword bool
}

func (a *authentication) methods() []ssh.AuthMethod {
	keys := ssh.PublicKeys(a.target.Keys...)
	if a.target.Password.IsEmpty() {
		return []ssh.AuthMethod{keys}
	}
	password := ssh.PasswordCallback(a.passwordOnce)
	interactive := ssh.KeyboardInteractive(func(_, _ string, questions []string, echo []bool) ([]string, error) {
		if len(questions) == 0 {
			return nil, nil
		}
		if len(questions) > 1 || echo[0] {
			return nil, errors.New("the machine asks for more than a password")
		}
		answer, err := a.passwordOnce()
		return []string{answer}, err
	})
	if a.target.KeysFirst {
		return []ssh.AuthMethod{keys, password, interactive}
	}
	return []ssh.AuthMethod{password, interactive, keys}
}

var errPasswordUsed = errors.New("the password was already sent")

// passwordOnce keeps a wrong password from counting twice towards an account lockout.
func (a *authentication) passwordOnce() (string, error) {
	if a.sentPassword {
		return "", errPasswordUsed
	}
	a.sentPassword = true
	return a.target.Password.Reveal(), nil
}

// explain words an error that came after the host key was accepted. The library has no error type for a refused login.
func (a *authentication) explain(err error) error {
	t := a.target
	switch {
	case !errors.Is(err, errPasswordUsed) && !strings.Contains(err.Error(), "unable to authenticate"):
		return remedy.Wrap(fmt.Errorf("log in as %s: %w", t.User, err), "see sshd's log on the machine; if the agent has many keys, name one with --identity")
	case a.sentPassword:
		return remedy.Wrap(fmt.Errorf("the machine refused the password of %s", t.User), "check the user and the password; by default, sshd refuses passwords for root")
	case len(t.Keys) > 0:
		return remedy.Wrap(fmt.Errorf("the machine accepts none of the keys for %s", t.User), "check the user, and name an authorized key with --identity")
	case !t.Password.IsEmpty():
		return remedy.Wrap(errors.New("the machine does not accept passwords"), "name an authorized key with --identity, or load it with ssh-add")
	}
	return remedy.Wrap(fmt.Errorf("there is no password or key for %s", t.User), "use --ask-password or --identity, or load a key with ssh-add")
}

// keepAlive returns an error when the machine stops answering, and nil when ctx ends. A download can be silent for an
// hour, which a NAT router and a dead uplink would otherwise turn into a hang.
func (c *Client) keepAlive(ctx context.Context) error {
	for {
		if !retry.Sleep(ctx, keepAliveInterval) {
			return nil
		}
		timer := time.AfterFunc(keepAliveTimeout, c.Close)
		_, _, _ = c.conn.SendRequest("keepalive@openssh.com", true, nil) // a closed connection also ends the session
		if !timer.Stop() {
			return fmt.Errorf("no answer within %s", keepAliveTimeout)
		}
	}
}

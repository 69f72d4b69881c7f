package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/crypto/ssh"
	xterm "golang.org/x/term"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/cli/provision"
	"github.com/atollhq/atoll/fleet/cli/sshexec"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
	"github.com/atollhq/atoll/pkg/config"
)

const (
	dialTimeout = 15 * time.Second
	// tunnelLifetime outlasts the longest installation.
	tunnelLifetime = 3 * time.Hour
	// tunnelsPerSite leaves some of a site's 48 tunnels to other users.
	tunnelsPerSite = 32
)

// connector logs in to the machines of `fleet enroll`.
type connector struct {
	hub        *hubclient.Client
	reason     string
	password   config.Secret // of the rows without one
	knownHosts string
	hostKeys   *sshexec.HostKeys
	keyring    *sshexec.Keyring
	keys       map[string][]ssh.Signer  // by the column identity; "" has the keys of the other rows
	keysChosen bool                     // by --identity
	tunnels    map[string]chan struct{} // by site: one element per open tunnel
}

// newConnector reads every key before the first login, so that a wrong path is a problem of the file.
func newConnector(c *cli.Context, s Streams, machines []inventory.Machine) (*connector, []inventory.Problem, error) {
	home, _ := os.UserHomeDir() // without one, there are no default keys
	if home == "" && c.String("known-hosts") == "" {
		return nil, nil, argument.Wrong(remedy.Wrap(errors.New("the user has no home directory"), "set HOME, or name a file with --known-hosts"))
	}
	var passphrase func(string) ([]byte, error)
	if term.IsTerminal(s.In) {
		passphrase = func(path string) ([]byte, error) { return askSecret(c.Context, s, "Passphrase of "+path+": ") }
	}
	n := &connector{
		reason: cmp.Or(c.String("reason"), "atoll fleet enroll"), knownHosts: cmp.Or(c.String("known-hosts"), filepath.Join(home, ".ssh", "known_hosts")),
		keys: map[string][]ssh.Signer{}, keysChosen: c.IsSet("identity"), tunnels: map[string]chan struct{}{},
		keyring: sshexec.NewKeyring(passphrase),
	}
	var err error
	if n.hostKeys, err = sshexec.OpenHostKeys(n.knownHosts, c.Bool("accept-new-host-keys")); err != nil {
		return nil, nil, err
	}
	if err := n.keyring.UseAgent(); err != nil {
		fmt.Fprintf(s.Err, "Note: ssh-agent is not used: %v\n", err)
	}
	for _, path := range c.StringSlice("identity") {
		key, err := n.keyring.Load(path)
		if err != nil {
			n.keyring.Close()
			return nil, nil, argument.Wrong(fmt.Errorf("--identity %s: %w", path, err))
		}
		n.keys[""] = append(n.keys[""], key)
	}
	if !n.keysChosen && home != "" {
		n.keys[""] = n.keyring.Default(filepath.Join(home, ".ssh"))
	}
	var problems []inventory.Problem
	for _, m := range machines {
		if n.tunnels[m.ViaSite()] == nil {
			n.tunnels[m.ViaSite()] = make(chan struct{}, tunnelsPerSite)
		}
		if _, loaded := n.keys[m.Identity]; loaded || m.Identity == "" {
			continue
		}
		path := m.Identity
		if rest, ok := strings.CutPrefix(filepath.ToSlash(path), "~/"); ok {
			path = filepath.Join(home, rest)
		} else if !filepath.IsAbs(path) {
			path = filepath.Join(filepath.Dir(c.String("file")), path)
		}
		key, err := n.keyring.Load(path)
		if err != nil {
			problems = append(problems, inventory.Problem{Line: m.Line, Column: "identity", Text: err.Error(), Try: remedy.Of(err)})
		}
		n.keys[m.Identity] = []ssh.Signer{key}
	}
	return n, problems, nil
}

func (n *connector) connect(ctx context.Context, m inventory.Machine) (provision.Shell, error) {
	release := func() {}
	if m.Via != "" {
		slots := n.tunnels[m.ViaSite()]
		select {
		case slots <- struct{}{}:
			release = func() { <-slots }
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	client, err := sshexec.Connect(ctx, sshexec.Target{
		Address: m.Address(), Network: m.ViaSite(), Fingerprint: m.HostKey,
		User: m.User, Password: cmp.Or(m.Password, n.password), Keys: n.keys[m.Identity], KeysFirst: n.keysChosen || m.Identity != "",
		Dial: func(ctx context.Context) (net.Conn, error) { return n.dial(ctx, m) },
	}, n.hostKeys)
	if err != nil {
		release()
		return nil, err
	}
	return countedShell{client, release}, nil
}

type countedShell struct {
	*sshexec.Client
	release func()
}

func (s countedShell) Close() {
	s.Client.Close()
	s.release()
}

// dial returns a plain TCP stream also through a node, so SSH runs end to end and the hub relays only ciphertext.
func (n *connector) dial(ctx context.Context, m inventory.Machine) (net.Conn, error) {
	if m.Via == "" {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", m.Address())
		return conn, remedy.Wrap(err, "check the address, and that the machine and its sshd are running; behind a shop's router, use --via")
	}
	site, node, _ := strings.Cut(m.Via, "/")
	conn, err := n.hub.DialSite(ctx, site, session.Request{Node: node, Target: m.Address(), Reason: n.reason, For: tunnelLifetime})
	if err != nil {
		return nil, fmt.Errorf("connect through %s: %w", m.Via, err)
	}
	return conn, nil
}

// defaultPassword returns the password of the rows without one. There is no flag that takes the password itself.
func defaultPassword(c *cli.Context, s Streams) (config.Secret, error) {
	var data []byte
	var err error
	switch path := c.String("password-file"); {
	case path != "":
		data, err = os.ReadFile(path)
	case !c.Bool("ask-password"):
		return config.Secret{}, nil
	case !term.IsTerminal(s.In):
		return config.Secret{}, argument.Wrong(remedy.Wrap(errors.New("--ask-password needs a terminal"), "use --password-file"))
	default:
		data, err = askSecret(c.Context, s, "SSH and sudo password: ")
	}
	if err != nil {
		return config.Secret{}, fmt.Errorf("read the password: %w", err)
	}
	password := strings.TrimRight(string(plaintext.Decode(data)), "\n")
	if password == "" || strings.ContainsAny(password, "\x00\n") {
		return config.Secret{}, argument.Wrong(remedy.Wrap(errors.New("the password is empty, or is not one line of text"), "give the password alone, in UTF-8"))
	}
	return config.NewSecret(password), nil
}

// askSecret reads a line from the terminal without echo. The process handles SIGINT itself, so the read has to give way
// to ctx; its goroutine then ends with the process.
func askSecret(ctx context.Context, s Streams, prompt string) ([]byte, error) {
	file, ok := s.In.(*os.File)
	if !ok {
		return nil, errors.New("there is no terminal")
	}
	fd := int(file.Fd())
	state, err := xterm.GetState(fd)
	if err != nil {
		return nil, err
	}
	fmt.Fprint(s.Err, prompt)
	defer fmt.Fprintln(s.Err)
	var secret []byte
	done := make(chan error, 1)
	go func() {
		var err error
		secret, err = xterm.ReadPassword(fd)
		done <- err
	}()
	select {
	case err := <-done:
		return secret, err
	case <-ctx.Done():
		return nil, errors.Join(ctx.Err(), xterm.Restore(fd, state))
	}
}

package sshexec

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	sshagent "github.com/xanzy/ssh-agent"
	"golang.org/x/crypto/ssh"

	"github.com/atollhq/atoll/internal/remedy"
)

// Keyring holds the user's private keys. It is not safe for concurrent use; the signers that it returns are.
type Keyring struct {
	passphrase func(path string) ([]byte, error)
	agent      io.Closer
	inAgent    []ssh.Signer
	loaded     map[string]loadedKey
}

type loadedKey struct {
	signer ssh.Signer
	err    error
}

// NewKeyring returns an empty keyring. passphrase asks the user, and is nil if there is no terminal.
func NewKeyring(passphrase func(path string) ([]byte, error)) *Keyring {
	return &Keyring{passphrase: passphrase, loaded: map[string]loadedKey{}}
}

// UseAgent adds the keys of the user's SSH agent, if there is one. The agent is never forwarded.
func (k *Keyring) UseAgent() error {
	if !sshagent.Available() {
		return nil
	}
	agent, conn, err := sshagent.New()
	if err != nil {
		return err
	}
	if conn != nil { // Pageant has no connection
		k.agent = conn
	}
	k.inAgent, err = agent.Signers()
	return err
}

// Close disconnects from the agent.
func (k *Keyring) Close() {
	if k.agent != nil {
		_ = k.agent.Close()
	}
}

// Default returns the agent's keys, then the keys with OpenSSH's default names in dir that need no passphrase.
func (k *Keyring) Default(dir string) []ssh.Signer {
	signers := append([]ssh.Signer(nil), k.inAgent...)
	for _, name := range []string{"id_ed25519", "id_ecdsa", "id_rsa"} {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			continue
		}
		if signer, err := ssh.ParsePrivateKey(data); err == nil && k.fromAgent(signer.PublicKey()) == nil {
			signers = append(signers, signer)
		}
	}
	return signers
}

// Load returns the key in a file. It asks for a passphrase at most once per file, and not if the agent has the key.
// Errors do not contain the path, which may come from a shifted cell.
func (k *Keyring) Load(path string) (ssh.Signer, error) {
	key, ok := k.loaded[path]
	if !ok {
		key.signer, key.err = k.load(path)
		k.loaded[path] = key
	}
	return key.signer, key.err
}

func (k *Keyring) load(path string) (ssh.Signer, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("the key file cannot be read: %w", errors.Unwrap(err)), "name a private key on this computer")
	}
	signer, err := ssh.ParsePrivateKey(data)
	var locked *ssh.PassphraseMissingError
	switch {
	case err == nil:
		return signer, nil
	case !errors.As(err, &locked):
		return nil, remedy.Wrap(fmt.Errorf("the file is not a private key: %w", err), "name a key in OpenSSH or PEM format, not a .pub or .ppk file")
	}
	if signer := k.fromAgent(locked.PublicKey); signer != nil {
		return signer, nil
	}
	if k.passphrase == nil {
		return nil, remedy.Wrap(errors.New("the key needs a passphrase, and there is no terminal to ask on"), "load the key with ssh-add")
	}
	passphrase, err := k.passphrase(path)
	if err == nil {
		signer, err = ssh.ParsePrivateKeyWithPassphrase(data, passphrase)
	}
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("unlock the key: %w", err), "run the command again, or load the key with ssh-add")
	}
	return signer, nil
}

func (k *Keyring) fromAgent(key ssh.PublicKey) ssh.Signer {
	for _, signer := range k.inAgent {
		if key != nil && bytes.Equal(signer.PublicKey().Marshal(), key.Marshal()) {
			return signer
		}
	}
	return nil
}

package git

import (
	"io"

	"github.com/go-git/go-git/v5/plumbing/storer"
	"github.com/go-git/go-git/v5/plumbing/transport"
)

// ReadPack stores a pack from another server below dir, within the same kinds of limits as a push, and returns its
// objects. They can be read until the caller removes dir.
func ReadPack(pack io.Reader, dir string, limits Limits) (storer.EncodedObjectStorer, error) {
	q, err := newQuarantine(dir)
	if err != nil {
		return nil, err
	}
	s := &Server{cfg: Config{Limits: limits.withDefaults()}}
	if err := s.fill(q, pack); err != nil {
		return nil, err
	}
	return q.objects(), nil
}

// SSHAuth returns the SSH login for a private key in PEM form. It accepts only the host keys in knownHosts.
func SSHAuth(user string, identity, knownHosts []byte) (transport.AuthMethod, error) {
	return sshLogin(Remote{Identity: identity, KnownHosts: knownHosts}, user)
}

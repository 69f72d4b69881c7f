package gitclient

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1" //nolint:gosec // the hash of OpenSSH's hashed host names
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
)

const rescan = "compare the host's keys with what its operator publishes, then put the output of ssh-keyscan into known_hosts"

// The markers of a known_hosts line.
const (
	markerNone    = ""
	markerCA      = "cert-authority"
	markerRevoked = "revoked"
)

// knownHosts are the lines of a known_hosts file. The file belongs to one server, so its keys are accepted under any
// host name. That, and the file being in memory, is why the knownhosts packages do not do the checking.
type knownHosts []knownHost

type knownHost struct {
	marker string
	names  []string
	key    ssh.PublicKey
}

func parseKnownHosts(file []byte) (knownHosts, error) {
	var all knownHosts
	for rest := plaintext.Decode(file); ; {
		marker, names, key, _, more, err := ssh.ParseKnownHosts(rest)
		switch {
		case errors.Is(err, io.EOF) && !slices.ContainsFunc(all, func(k knownHost) bool { return k.marker != markerRevoked }):
			return nil, errors.New("it lists no key to accept")
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, err
		case marker != markerNone && marker != markerCA && marker != markerRevoked:
			return nil, fmt.Errorf("unknown marker %.40q", "@"+marker)
		}
		all, rest = append(all, knownHost{marker, names, key}), more
	}
}

func (all knownHosts) lists(marker string, key ssh.PublicKey) bool {
	return slices.ContainsFunc(all, func(k knownHost) bool {
		return k.marker == marker && bytes.Equal(k.key.Marshal(), key.Marshal())
	})
}

// check is an ssh.HostKeyCallback.
func (all knownHosts) check(address string, remote net.Addr, key ssh.PublicKey) error {
	cert, certified := key.(*ssh.Certificate)
	if certified && !all.lists(markerNone, cert) {
		key = cert.Key
	}
	switch {
	case all.lists(markerRevoked, key), certified && all.lists(markerRevoked, cert.SignatureKey):
		return remedy.Wrap(fmt.Errorf("host %s has key %s, which known_hosts revokes", address, ssh.FingerprintSHA256(key)), rescan)
	case all.lists(markerNone, key):
		return nil
	case certified && all.lists(markerCA, cert.SignatureKey):
		checker := ssh.CertChecker{IsHostAuthority: func(ssh.PublicKey, string) bool { return true }}
		return checker.CheckHostKey(address, remote, cert)
	}
	return remedy.Wrap(fmt.Errorf("host %s has key %s, which known_hosts does not list", address, ssh.FingerprintSHA256(key)), rescan)
}

// algorithms lists the host key algorithms that check could accept. A server presents only one of its keys, the first
// that the client offers, so the lines that name the server come first.
func (all knownHosts) algorithms(address string) []string {
	var named, others []string
	name := knownhosts.Normalize(address)
	for _, k := range all {
		if slices.ContainsFunc(k.names, func(pattern string) bool { return namesHost(pattern, name) }) {
			named = append(named, k.algorithms()...)
		} else {
			others = append(others, k.algorithms()...)
		}
	}
	var unique []string
	for _, algorithm := range append(named, others...) {
		if !slices.Contains(unique, algorithm) {
			unique = append(unique, algorithm)
		}
	}
	return unique
}

func (k knownHost) algorithms() []string {
	switch {
	case k.marker == markerRevoked:
		return nil
	case k.marker == markerCA: // a CA signs keys of any type
		return []string{
			ssh.CertAlgoED25519v01, ssh.CertAlgoECDSA256v01, ssh.CertAlgoECDSA384v01, ssh.CertAlgoECDSA521v01,
			ssh.CertAlgoRSASHA512v01, ssh.CertAlgoRSASHA256v01,
		}
	case k.key.Type() == ssh.KeyAlgoRSA:
		return []string{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256, ssh.KeyAlgoRSA}
	}
	return []string{k.key.Type()}
}

// namesHost reports whether a host field, plain or hashed as |1|SALT|HASH, is the name. Wildcards are not expanded.
func namesHost(field, name string) bool {
	parts := strings.Split(field, "|")
	if len(parts) != 4 {
		return strings.EqualFold(field, name)
	}
	salt, err := base64.StdEncoding.DecodeString(parts[2])
	mac := hmac.New(sha1.New, salt)
	_, _ = io.WriteString(mac, name) // a hash takes everything
	return err == nil && base64.StdEncoding.EncodeToString(mac.Sum(nil)) == parts[3]
}

// Package identity is what makes a box this box: a key pair that is made at the first start and never leaves its disk.
//
// Everybody in a site knows a box by the fingerprint of its public key, never by name or address; the id of a datastore member is the
// beginning of that fingerprint. When the disk is lost, the box is another one, so an id is never used twice.
//
// On disk, in the folder given to Ensure: identity.key and identity.crt, a certificate that the box has signed itself and whose names and
// dates nobody looks at. Errors: a damaged key is an error while it stands for a member, for a new one would be another box.
package identity

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Identity is the key pair of this box.
type Identity struct {
	Certificate tls.Certificate
	fingerprint string
}

// Fingerprint is the SHA-256 of the public key (as in certificates: SubjectPublicKeyInfo) in lower-case hex.
func (i Identity) Fingerprint() string { return i.fingerprint }

// MemberID is the id of the datastore member that this box is or would be.
func (i Identity) MemberID() uint64 { return MemberID(i.fingerprint) }

// MemberID is the id of the member with this fingerprint: its first 8 bytes. It is never 0, which means nobody; 0 for what is no fingerprint.
func MemberID(fingerprint string) uint64 {
	raw, err := hex.DecodeString(fingerprint)
	if err != nil || len(raw) != sha256.Size {
		return 0
	}
	return max(1, binary.BigEndian.Uint64(raw))
}

// Valid tells whether s has the form of a fingerprint.
func Valid(s string) bool { return MemberID(s) != 0 }

// Short is enough of a fingerprint for people.
func Short(fingerprint string) string { return fingerprint[:min(12, len(fingerprint))] }

// FingerprintOf returns the fingerprint of the key in a certificate.
func FingerprintOf(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// OfPeer returns the fingerprint of the other side of a connection. TLS has checked that it holds the key.
func OfPeer(state tls.ConnectionState) (string, error) {
	if !state.HandshakeComplete || len(state.PeerCertificates) == 0 {
		return "", errors.New("the other side shows no certificate")
	}
	if _, ok := state.PeerCertificates[0].PublicKey.(*ecdsa.PublicKey); !ok {
		return "", errors.New("the other side has a key of another kind")
	}
	return FingerprintOf(state.PeerCertificates[0]), nil
}

// Files are the places of the two files in a folder.
func Files(dir string) (key, cert string) {
	return filepath.Join(dir, "identity.key"), filepath.Join(dir, "identity.crt")
}

// Load reads the identity in dir. Errors: fs.ErrNotExist when there is none.
func Load(dir string) (Identity, error) {
	keyFile, certFile := Files(dir)
	keyPEM, err := os.ReadFile(keyFile)
	if err != nil {
		return Identity{}, fmt.Errorf("read the key of this node: %w", err)
	}
	block, _ := pem.Decode(keyPEM)
	if block == nil {
		return Identity{}, damaged(keyFile, errors.New("no key in the file"))
	}
	key, err := x509.ParseECPrivateKey(block.Bytes)
	if err != nil {
		return Identity{}, damaged(keyFile, err)
	}
	// The certificate follows from the key: one that is missing or damaged is made again.
	if certPEM, err := os.ReadFile(certFile); err == nil {
		if pair, err := tls.X509KeyPair(certPEM, keyPEM); err == nil {
			return of(pair)
		}
	}
	pair, certPEM, err := certify(key)
	if err != nil {
		return Identity{}, err
	}
	if err := atomicfile.Write(certFile, certPEM, 0o644); err != nil {
		return Identity{}, err
	}
	return of(pair)
}

// Make makes a new identity in dir, in place of one that is there.
func Make(dir string) (Identity, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Identity{}, remedy.Wrap(fmt.Errorf("make the key of this node: %w", err), "check that the data directory is writable and the disk is not full")
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Identity{}, err
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return Identity{}, err
	}
	pair, certPEM, err := certify(key)
	if err != nil {
		return Identity{}, err
	}
	keyFile, certFile := Files(dir)
	if err := os.Remove(certFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Identity{}, err
	}
	if err := atomicfile.Write(keyFile, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		return Identity{}, err
	}
	if err := atomicfile.Write(certFile, certPEM, 0o644); err != nil {
		return Identity{}, err
	}
	return of(pair)
}

// Passing makes an identity that no disk remembers, for an agent that looks for the servers of its site.
func Passing() (Identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Identity{}, err
	}
	pair, _, err := certify(key)
	if err != nil {
		return Identity{}, err
	}
	return of(pair)
}

// certify makes the certificate of a key. Dates are those of certificates without an end (RFC 5280, 4.1.2.5): the clock does not count.
func certify(key *ecdsa.PrivateKey) (tls.Certificate, []byte, error) {
	spki, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	if err != nil {
		return tls.Certificate{}, nil, err
	}
	sum := sha256.Sum256(spki)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), // only ever one
		Subject:      pkix.Name{CommonName: "atoll box " + Short(hex.EncodeToString(sum[:]))},
		NotBefore:    time.Unix(0, 0).UTC(), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return tls.Certificate{}, nil, err
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}

func of(pair tls.Certificate) (Identity, error) {
	leaf, err := x509.ParseCertificate(pair.Certificate[0])
	if err != nil {
		return Identity{}, err
	}
	pair.Leaf = leaf
	return Identity{Certificate: pair, fingerprint: FingerprintOf(leaf)}, nil
}

func damaged(file string, err error) error {
	return remedy.Wrap(fmt.Errorf("the key of this node in %s is damaged: %w", file, err),
		"if other nodes of the site are healthy, rename the data directory of this node and start it again: it joins as a new node, and its local volumes stay in the old directory")
}

// ClientTLS is for connections to a box. fingerprint may be empty for whoever answers: then the caller must ask for another proof.
func (i Identity) ClientTLS(protocol, fingerprint string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protocol}, Certificates: []tls.Certificate{i.Certificate},
		InsecureSkipVerify: true, //nolint:gosec // the key is what is checked, not names and dates
		VerifyConnection:   verify(protocol, fingerprint),
		// No tickets: a resumed connection would not show the certificate again.
		SessionTicketsDisabled: true,
	}
}

// ServerTLS is for connections from boxes.
func (i Identity) ServerTLS(protocol string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protocol}, Certificates: []tls.Certificate{i.Certificate},
		ClientAuth: tls.RequireAnyClientCert, VerifyConnection: verify(protocol, ""), SessionTicketsDisabled: true,
	}
}

func verify(protocol, fingerprint string) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		state.HandshakeComplete = true // it is about to be
		got, err := OfPeer(state)
		switch {
		case err != nil:
			return err
		case state.NegotiatedProtocol != protocol:
			return errors.New("the other side does not speak this protocol")
		case fingerprint != "" && got != fingerprint:
			return fmt.Errorf("%w: %s answers, not %s", ErrOtherBox, Short(got), Short(fingerprint))
		}
		return nil
	}
}

// ErrOtherBox tells that another box answers at an address than the one that was looked for.
var ErrOtherBox = errors.New("the address belongs to another node")

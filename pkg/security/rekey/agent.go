package rekey

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

const probeTimeout = 2 * time.Second

// Agent is an agent's share of a rekey.
type Agent struct {
	Disk    *Disk
	Servers func() []string // HOST:PORT of the API servers
}

// Reconcile is Server.Reconcile for an agent. An agent cannot read the record, and after the commit no server accepts
// its old certificates. So the proof of the commit is an API server that presents a certificate of the staged CA.
func (a Agent) Reconcile(ctx context.Context) (active bool, err error) {
	staged, err := a.Disk.read(stagedFile)
	if err != nil || staged.Files == nil {
		return err != nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(staged.ServerCA)
	dialer := tls.Dialer{Config: &tls.Config{RootCAs: roots, ServerName: "kubernetes", MinVersion: tls.VersionTLS13}}
	for _, server := range a.Servers() {
		probe, cancel := context.WithTimeout(ctx, probeTimeout)
		conn, err := dialer.DialContext(probe, "tcp", server)
		cancel()
		if err == nil {
			_ = conn.Close() // the handshake was the answer
			return true, a.Disk.Commit(fingerprint(staged.ServerCA))
		}
	}
	return true, nil
}

// Problems reports keys that are staged and not yet in use.
func (a Agent) Problems() []error {
	staged, err := a.Disk.read(stagedFile)
	if err != nil {
		return []error{err}
	} else if staged.Files == nil {
		return nil
	}
	return []error{remedy.Wrap(errors.New("a rekey is under way: this node waits for a server that has the new keys"),
		"check `atoll status` on a server; if all servers have new addresses, start this node with --server ADDRESS")}
}

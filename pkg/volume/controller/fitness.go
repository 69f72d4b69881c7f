package controller

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"

	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/network/peers/peercert"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/control"
)

// Check proves that this server's replicator answers, and that its mounted volumes make progress.
func (c *Controller) Check() *fitness.Check {
	return &fitness.Check{Work: c.replicator.Examine, Within: fitness.SlowService, Late: fitness.Trouble{
		Cause: "its volume replicator hangs", Symptom: true,
		Remedy: "check its disk and memory, and restart the machine",
	}}
}

// SoleCopies returns the mounted volumes that only this server could serve, although they are not tied to it.
func (c *Controller) SoleCopies(server string) (volumes []string) {
	for _, e := range c.catalog.Cached().Entries {
		if e.Mounted && e.Record.Owner == server && e.TiedTo == "" && !worksWithout(e, server) {
			volumes = append(volumes, e.ID)
		}
	}
	return volumes
}

// needsCopyOn reports whether one of the owner's volumes could not be opened or written without a server's copy.
func needsCopyOn(view catalog.View, owner, server string) bool {
	return slices.ContainsFunc(view.Entries, func(e catalog.Entry) bool {
		return e.Record.Owner == owner && e.Record.Placed(server) && !worksWithout(e, server)
	})
}

func worksWithout(e catalog.Entry, server string) bool {
	r := e.Record
	others := func(nodes []string) int {
		return len(slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return node == server }))
	}
	return !r.Unverified && others(r.Nodes) >= r.MinCopies() && (others(r.Current) > 0 || len(r.Current) == 0)
}

// AskReplicator implements fitness.Config.AskReplicator.
func (c *Controller) AskReplicator(ctx context.Context, server string, order fitness.Order) (fitness.Statement, error) {
	credentials := c.credentials.Load()
	if credentials == nil {
		return fitness.Statement{}, errors.New("the site has no replicated volumes")
	}
	node, err := c.objects.Nodes.Get(server)
	if err != nil {
		return fitness.Statement{}, err
	}
	return askGuard(ctx, *credentials, server, replicatorAddress(node), order)
}

func askGuard(ctx context.Context, own control.Credentials, server, address string, order fitness.Order) (s fitness.Statement, err error) {
	config, err := guardTLS(own, server)
	if err != nil {
		return s, err
	}
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return s, fitness.ErrGone
	}
	if err != nil {
		return s, err
	}
	defer func() { _ = raw.Close() }()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	conn := tls.Client(raw, config)
	text, err := json.Marshal(order)
	if err == nil {
		_, err = conn.Write(text)
	}
	if err == nil {
		s, err = fitness.Decode[fitness.Statement](conn)
	}
	if err != nil && ctx.Err() != nil {
		return s, fitness.ErrHung
	}
	return s, err
}

func guardTLS(own control.Credentials, server string) (*tls.Config, error) {
	certificate, err := tls.X509KeyPair(own.Certificate, own.Key)
	if err != nil {
		return nil, err
	}
	policy := peercert.Policy{Roots: x509.NewCertPool(), Usage: x509.ExtKeyUsageServerAuth}
	policy.Roots.AppendCertsFromPEM(own.CA)
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{control.GuardProtocol}, Certificates: []tls.Certificate{certificate},
		// Servers are known by their common names, because their addresses change. VerifyConnection does all checks.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 || state.PeerCertificates[0].Subject.CommonName != server {
				return fmt.Errorf("the replicator at this address is not that of %s", server)
			}
			return policy.Verify(state.PeerCertificates)
		},
	}, nil
}

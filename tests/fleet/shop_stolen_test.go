package fleet_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/tests/lab"
)

// diskCopy has the credentials from a server's disk.
type diskCopy struct {
	*shop
	files    map[string]string
	identity enrol.Identity
	hubURL   string
	podToken string
}

var (
	clientCertificates = []string{
		"server/tls/admin.pem", "server/tls/atoll-controller.pem", "server/tls/controller-manager.pem", "server/tls/front-proxy-client.pem",
		"agent/tls/kubelet-client.pem", "agent/tls/kube-proxy.pem", "agent/tls/atoll-agent.pem",
	}
	siteSecrets = []string{
		"server/tls/server-ca.key", "server/tls/client-ca.key", "server/tls/kubelet-ca.key", "server/tls/request-header-ca.key",
		"server/tls/service-account.key", "server/cred/encryption-config.json", "server/cred/snapshot.key",
		"server/site-token", "server/token", "server/agent-token", "server/hub/identity.json",
	}
)

func (s *shop) copyDisk(n *lab.Node) *diskCopy {
	s.t.Helper()
	d := &diskCopy{shop: s, files: map[string]string{}, hubURL: relay(s.t, s.hub)}
	for _, name := range append(clientCertificates, siteSecrets...) {
		data, err := n.ReadFile("/var/lib/atoll/" + name)
		if err != nil {
			s.t.Error(err)
		}
		d.files[name] = strings.TrimSpace(string(data))
	}
	noError(s.t, wire.Unmarshal([]byte(d.files["server/hub/identity.json"]), &d.identity))
	d.podToken = strings.TrimSpace(s.on(n, "kubectl", "-n", "shop", "create", "token", "default"))
	return d
}

// authenticates reports whether a server takes a credential. The client trusts any server, so a refusal is the server's.
func (d *diskCopy) authenticates(n *lab.Node, protocol, request, certificate, bearer string) bool {
	d.t.Helper()
	config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}} //nolint:gosec // see above
	if certificate != "" {
		pair, err := tls.X509KeyPair([]byte(certificate), []byte(certificate))
		noError(d.t, err)
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	raw, err := dialIn(d.sales.netns, n.Address().String()+":6443")
	noError(d.t, err)
	conn := tls.Client(raw, config)
	defer func() { _ = conn.Close() }()
	noError(d.t, conn.SetDeadline(time.Now().Add(20*time.Second)))
	_, err = fmt.Fprintf(conn, "%s HTTP/1.0\r\nAuthorization: Bearer %s\r\nX-Remote-User: ann\r\nContent-Length: 0\r\n\r\n", request, bearer)
	noError(d.t, err)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	noError(d.t, err)
	noError(d.t, response.Body.Close())
	return response.StatusCode != http.StatusUnauthorized && response.StatusCode != http.StatusForbidden
}

// wantAccepted presents each credential to the hub and to servers.
func (d *diskCopy) wantAccepted(want bool, servers ...*lab.Node) {
	d.t.Helper()
	accepted := map[string]bool{}
	for _, n := range servers {
		at := " at " + n.Hostname()
		for _, name := range clientCertificates {
			accepted[name+at] = d.authenticates(n, "http/1.1", "GET /api", d.files[name], "")
		}
		accepted["a service account token"+at] = d.authenticates(n, "http/1.1", "GET /api", "", d.podToken)
		for _, name := range []string{"server/token", "server/agent-token"} { // the empty request joins no node
			token, err := pki.ParseToken(d.files[name])
			noError(d.t, err)
			accepted[name+at] = d.authenticates(n, formation.Protocol, "POST /v1/nodes", "", token.Secret())
		}
	}
	hub := enrol.Client{URL: d.hubURL, Roots: d.identity.Roots}
	_, renewal := hub.Renew(d.t.Context(), d.identity)
	_, enrolment := hub.Enrol(d.t.Context(), d.identity, enrol.Request{Token: enrol.FromSiteToken(d.files["server/site-token"]), Made: true})
	for name, err := range map[string]error{"the hub identity": renewal, "the enrolment token": enrolment} {
		if accepted[name] = err == nil; err != nil && !errors.Is(err, enrol.ErrRefused) {
			d.t.Errorf("%s: %v", name, err)
		}
	}
	for name, got := range accepted {
		if got != want {
			d.t.Errorf("%s is accepted: %v, want %v", name, got, want)
		}
	}
}

// connect opens the site's channel, which carries its secrets and backups, in place of the real leader.
func (d *diskCopy) connect() *channel.Client {
	id := d.identity
	id.Hub = d.hubURL
	client := channel.NewClient(channel.ClientConfig{
		URL: d.hubURL, Handler: http.NotFoundHandler(), Log: slog.New(slog.DiscardHandler), Online: func(context.Context) {},
		Identity: func() (channel.Identity, error) {
			certificate, certErr := id.TLS()
			trust, err := id.Trust(nil)
			return channel.Identity{Certificate: certificate, TLS: trust}, errors.Join(certErr, err)
		},
		Hello: func() wire.Hello {
			return wire.Hello{Site: id.Site, Node: "n1", Epoch: 1000, Versions: wire.Versions{Capability: wire.Capability}}
		},
	})
	var running sync.WaitGroup
	running.Go(func() { _ = client.Run(d.t.Context(), func() {}) })
	d.t.Cleanup(running.Wait)
	eventually(d.t, time.Minute, "an answer to the copy's channel", func() error {
		if st := client.Status(); !st.Online && st.Refused == nil {
			return errors.New(st.Error)
		}
		return nil
	})
	return client
}

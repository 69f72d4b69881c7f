package site_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/tests/lab"
)

// credential is a certificate or token, with a request that needs one.
type credential struct {
	name, method, portAndPath string
	certificates              []tls.Certificate
	protocols                 []string
	header                    http.Header
}

// diskCredentials is what a server's disk holds, in files and in the datastore.
type diskCredentials struct {
	list         []credential
	serverCA     []byte
	snapshotKeys []age.Identity
}

func (o *operator) credentialsOf(t *testing.T, n *lab.Node) (d diskCredentials) {
	t.Helper()
	read := func(path string) []byte {
		data, err := n.ReadFile(path)
		must(t, err)
		return data
	}
	bearer := func(token string) http.Header {
		return http.Header{"Authorization": {"Bearer " + strings.TrimSpace(token)}}
	}
	const api = "6443/api"
	p := pki.PathsIn("/var/lib/atoll")
	for file, at := range map[string]string{
		p.Admin: api, p.Controller: api, p.ControllerManager: api, p.Scheduler: api, p.CoreDNS: api, p.Metrics: api, p.KubeletClient: api,
		p.KubeProxy: api, p.AgentClient: api, p.FrontProxyClient: api, p.APIServerKubeletClient: "10250/pods",
	} {
		pair, err := tls.X509KeyPair(read(file), read(file))
		must(t, err)
		header := http.Header{"X-Remote-User": {"clerk"}} // for the front proxy
		d.list = append(d.list, credential{name: file, portAndPath: at, certificates: []tls.Certificate{pair}, header: header})
	}
	for name, token := range map[string]string{
		"a bound token":      o.kubectl(t, "create", "token", "default"),
		"a long-lived token": o.kubectl(t, "get", "secret", "robot", "-o", "go-template={{.data.token | base64decode}}"),
	} {
		d.list = append(d.list, credential{name: name, portAndPath: api, header: bearer(token)})
	}
	for name, text := range map[string]string{
		"the server token": string(read(p.ServerToken)), "the agent token": string(read(p.AgentToken)), "a join token": on(t, n, "atoll", "token", "create"),
	} {
		token, err := pki.ParseToken(text)
		must(t, err)
		d.list = append(d.list, credential{
			name: name, method: http.MethodPost, portAndPath: "6443/v1/nodes", protocols: []string{formation.Protocol}, header: bearer(token.Secret()),
		})
	}
	keys, err := age.ParseIdentities(bytes.NewReader(read(filepath.Join(p.DataDir, snapshot.KeyFile))))
	must(t, err)
	d.serverCA, d.snapshotKeys = read(p.ServerCA.Cert), keys
	return d
}

// want checks that a server accepts each credential, or none.
func (d diskCredentials) want(t *testing.T, n *lab.Node, accepted bool) {
	t.Helper()
	for _, c := range d.list {
		config := &tls.Config{InsecureSkipVerify: true, NextProtos: c.protocols} // the server's decision is under test
		if c.certificates != nil {                                               // shown even if the server asks for another CA
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.certificates[0], nil }
		}
		want := http.StatusUnauthorized
		if accepted && c.method == http.MethodPost {
			want = http.StatusBadRequest // the token has passed, and the request names no node
		} else if accepted {
			want = http.StatusOK
		}
		url := fmt.Sprintf("https://%s:%s", n.Address(), c.portAndPath)
		code, body, err := roundTrip(t.Context(), &http.Transport{DialContext: n.Dial, TLSClientConfig: config}, c.method, url, c.header)
		if code != want {
			t.Errorf("%s answers %s with %d, want %d: %.200s (%v)", n.Name(), c.name, code, want, body, err)
		}
	}
}

func roundTrip(ctx context.Context, transport *http.Transport, method, url string, header http.Header) (int, []byte, error) {
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return 0, nil, err
	}
	request.Header = header
	response, err := (&http.Client{Transport: transport, Timeout: 30 * time.Second}).Do(request)
	if err != nil {
		return 0, nil, err
	}
	body, err := io.ReadAll(response.Body)
	return response.StatusCode, body, errors.Join(err, response.Body.Close())
}

func replicatorKey(t *testing.T, n *lab.Node) string {
	t.Helper()
	raw, err := n.Dial(t.Context(), "tcp", n.Address().String()+":10269")
	must(t, err)
	defer func() { _ = raw.Close() }()
	conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true})
	must(t, conn.HandshakeContext(within(t, 10*time.Second, "the replicator's certificate")))
	return string(conn.ConnectionState().PeerCertificates[0].RawSubjectPublicKeyInfo)
}

func wantSecretsEncryptedAnew(t *testing.T, n *lab.Node) {
	t.Helper()
	secrets := &etcdserverpb.RangeRequest{Key: []byte("/registry/secrets/"), RangeEnd: []byte("/registry/secrets0")}
	stored, err := newLedger(t, []*lab.Node{n}).stores[0].Range(t.Context(), secrets)
	must(t, err)
	if len(stored.Kvs) == 0 {
		t.Error("the datastore has no Secret")
	}
	for _, kv := range stored.Kvs {
		if !bytes.HasPrefix(kv.Value, []byte("k8s:enc:secretbox:v1:key-")) { // a site's first key is key1
			t.Errorf("%s is stored as %.26q", kv.Key, kv.Value)
		}
	}
}

// wantSnapshotKeys checks that the new key file opens all snapshots, and the old one not the rekey's.
func wantSnapshotKeys(t *testing.T, servers []*lab.Node, old, fresh diskCredentials) {
	t.Helper()
	var older, newer int
	for _, n := range servers {
		for _, file := range strings.Fields(on(t, n, "find", "/var/lib/atoll/server", "-name", "[a-z]*"+snapshot.Extension)) {
			data, err := n.ReadFile(file)
			must(t, err)
			open := func(d diskCredentials) error {
				_, _, _, err := snapshot.Open(t.Context(), bytes.NewReader(data), d.snapshotKeys, nil, filepath.Join(t.TempDir(), "opened"))
				return err
			}
			if err := open(fresh); err != nil {
				t.Errorf("%s: %v", file, err)
			}
			if err := open(old); err == nil {
				older++
			} else if errors.Is(err, snapshot.ErrKey) && strings.Contains(file, "/rekey") {
				newer++
			}
		}
	}
	if older == 0 || newer == 0 {
		t.Errorf("the old key opens %d snapshots, and fails on %d of the rekey", older, newer)
	}
}

package hub

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/fleet/hub/ha"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// paths names what is in the data folder.
type paths struct {
	pki.Paths
	datastore, socket           string
	sites, blobs, git           string
	archives, temporary, images string
	siteCA, signing             string
	secretsKey                  string
	auditPolicy, auditLog       string
	auditFleet, adminKubeconfig string
}

func newPaths(dir string) paths {
	in := func(name string) string { return filepath.Join(dir, name) }
	return paths{
		Paths:     pki.PathsIn(dir),
		datastore: in("datastore"), socket: in("datastore.sock"),
		sites: in("sites.db"), blobs: in("blobs"), git: in("git"), archives: in("archives"), temporary: in("tmp"),
		siteCA: in("site-ca"), signing: in("signing"), secretsKey: filepath.Join(in("signing"), "secrets.key"),
		auditPolicy: in("audit-policy.yaml"), auditLog: in("audit.log"), auditFleet: in("audit-fleet.log"),
		adminKubeconfig: in("admin.kubeconfig"), images: in("images"),
	}
}

// subject is what the hub's certificate says.
func (h *Hub) subject() pki.Subject {
	names := append([]string{h.url.Hostname()}, h.cfg.Names...)
	return pki.Subject{NodeName: h.id, Addresses: h.addresses, ExtraNames: names, APIServer: "https://127.0.0.1:" + h.port()}
}

// roots are the authorities by which sites know the hub, in PEM: its own, and that of a balancer before it.
func (h *Hub) roots() ([]byte, error) {
	own, err := os.ReadFile(h.paths.ServerCA.Cert)
	if err != nil {
		return nil, fmt.Errorf("read the hub's own authority: %w", err)
	}
	return append(own, h.cfg.URLRoots...), nil
}

// localAddresses are those under which this machine may be called.
func localAddresses() []netip.Addr {
	var addrs []netip.Addr
	if all, err := net.InterfaceAddrs(); err == nil {
		for _, a := range all {
			if p, err := netip.ParsePrefix(a.String()); err == nil && !p.Addr().IsLinkLocalUnicast() && !p.Addr().IsLoopback() {
				addrs = append(addrs, p.Addr())
			}
		}
	}
	return addrs
}

// apiArgs are the flags of the API server.
func (h *Hub) apiArgs(etcd string) controlplane.Args {
	p := h.paths
	issuer := "https://hub.atoll"
	return controlplane.Args{
		"etcd-servers":      etcd,
		"etcd-prefix":       objects.KeyPrefix,
		"bind-address":      "0.0.0.0",
		"secure-port":       h.port(),
		"advertise-address": "127.0.0.1", // nobody is told: there are no Services
		"external-hostname": h.url.Hostname(),
		"cert-dir":          p.ServerTLS,
		"tls-cert-file":     p.APIServer, "tls-private-key-file": p.APIServer,
		"tls-min-version":                         "VersionTLS13",
		"client-ca-file":                          p.ClientCA.Cert,
		"authorization-mode":                      "RBAC",
		"anonymous-auth":                          "true", // health checks; RBAC gives nothing else to anonymous
		"enable-bootstrap-token-auth":             "false",
		"api-audiences":                           issuer,
		"service-account-issuer":                  issuer,
		"service-account-key-file":                p.ServiceAccountKey,
		"service-account-signing-key-file":        p.ServiceAccountKey,
		"proxy-client-cert-file":                  p.FrontProxyClient,
		"proxy-client-key-file":                   p.FrontProxyClient,
		"requestheader-client-ca-file":            p.RequestHeaderCA.Cert,
		"requestheader-allowed-names":             pki.UserFrontProxy,
		"requestheader-extra-headers-prefix":      "X-Remote-Extra-",
		"requestheader-group-headers":             "X-Remote-Group",
		"requestheader-username-headers":          "X-Remote-User",
		"encryption-provider-config":              p.EncryptionConfig,
		"audit-policy-file":                       p.auditPolicy,
		"audit-log-path":                          p.auditLog,
		"audit-log-mode":                          "batch",
		"audit-log-maxsize":                       "64", // MB
		"audit-log-maxbackup":                     "10",
		"audit-log-maxage":                        "90", // days
		"profiling":                               "false",
		"shutdown-watch-termination-grace-period": "1s",

		// Over HTTP/2, libcurl 7.88 and 8.0 (Debian 12's Git) corrupt a push that is faster than the network. TLS settles
		// the protocol before the hub knows that the client is Git.
		"disable-http2-serving": "true",
	}
}

// auditPolicy records who changed what, with the change; who read secrets; not what the hub does to itself. Rules go by who asks and not by
// whom he acts as: the first is for the dashboard, where the hub steers in a person's name.
const auditPolicy = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: Request
  users: ["system:apiserver"]
  verbs: [patch]
  resources:
  - group: fleet.atoll.dev
    resources: [rollouts]
- level: None
  users: ["system:apiserver", "system:anonymous"]
- level: None
  resources:
  - group: coordination.k8s.io
    resources: [leases]
- level: Metadata
  resources:
  - group: ""
    resources: [secrets, configmaps]
  - group: authentication.k8s.io
  - group: fleet.atoll.dev
    resources: [receivers]
- level: Request
  verbs: [create, update, patch, delete, deletecollection]
- level: None
`

func writeAuditPolicy(path string) error {
	if _, err := os.Stat(path); err == nil {
		return nil // a person may have changed it
	}
	return atomicfile.Write(path, []byte(auditPolicy), 0o600)
}

// writeKubeconfig writes the file that people copy to where they work. It holds its certificates, and is written again when they are renewed.
func (h *Hub) writeKubeconfig() error {
	creds, err := pki.EmbedFiles(h.paths.ServerCA.Cert, h.paths.Admin)
	if err != nil {
		return err
	}
	if _, err := atomicfile.WriteIfChanged(h.paths.adminKubeconfig, pki.Kubeconfig(h.URL(), "admin", creds), 0o600); err != nil {
		return fmt.Errorf("write the administrator's kubeconfig: %w", err)
	}
	return nil
}

// several tells whether this hub shares its work with others.
func (h *Hub) several() bool { return h.cfg.Postgres != "" && h.cfg.Secret != "" }

// peerURL is where the other hubs reach this one.
func (h *Hub) peerURL() string {
	if h.cfg.PeerURL != "" {
		return h.cfg.PeerURL
	}
	if len(h.addresses) > 0 {
		return "https://" + netip.AddrPortFrom(h.addresses[0], h.listenPort).String()
	}
	return h.URL()
}

// sharedKeys lists the keys by which sites and users recognise the hub.
func (h *Hub) sharedKeys() ha.Keys {
	p := h.paths
	return ha.Keys{
		Sites: h.sites, Secret: h.cfg.Secret, DataDir: h.cfg.DataDir, Dirs: []string{p.siteCA, p.signing},
		Files: []string{
			p.ServerCA.Cert, p.ServerCA.Key, p.KubeletCA.Cert, p.KubeletCA.Key, p.ClientCA.Cert, p.ClientCA.Key,
			p.RequestHeaderCA.Cert, p.RequestHeaderCA.Key, p.ServiceAccountKey, p.EncryptionConfig,
		},
	}
}

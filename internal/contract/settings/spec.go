// Package settings defines the SiteSettings kind and the document through which its values reach the nodes.
//
// Users write one cluster-scoped object (Spec) and Secrets in kube-system. Package controller validates them and
// publishes the last accepted values as a Document in one Secret, the only one that nodes may read. Package store
// follows that Secret on each node and keeps a copy on disk, for a start without the API.
//
// This package is pure, so the hub validates a push with the code that a site runs. A new setting is a field of Spec,
// a property in manifests/site-settings.yaml and a check in Validate; the Document carries it from there.
package settings

// Names in the Kubernetes API.
const (
	Group    = "atoll.dev"
	Version  = "v1"
	Kind     = "SiteSettings"
	Resource = "sitesettings"
	// Name is the name of the only object.
	Name = "atoll"
	// Namespace holds the Secrets that a Spec refers to, the published Secret and CoreDNSConfigMap.
	Namespace = "kube-system"
	// SecretName and SecretKey locate the published Document.
	SecretName = "atoll-site-settings"
	SecretKey  = "settings.json"
	// CoreDNSConfigMap is where K3s users keep additions to the cluster's DNS.
	CoreDNSConfigMap = "coredns-custom"
)

// Spec is the spec of a SiteSettings object. manifests/site-settings.yaml describes the fields and limits their size.
type Spec struct {
	VirtualIP              string     `json:"virtualIP,omitempty"` // wins over the servers' vip
	ReleasedVirtualIPs     []string   `json:"releasedVirtualIPs,omitempty"`
	Networks               Networks   `json:"networks,omitempty"`
	RouteBetweenNetworks   *bool      `json:"routeBetweenNetworks,omitempty"` // nil leaves each node's default in force
	RouteToPodsFrom        []string   `json:"routeToPodsFrom,omitempty"`
	Failover               Failover   `json:"failover,omitempty"`
	Profile                Profile    `json:"profile,omitempty"`
	Registries             Registries `json:"registries,omitzero"`
	CertificateAuthorities []string   `json:"certificateAuthorities,omitempty"` // PEM
	DNS                    DNS        `json:"dns,omitzero"`
	Proxy                  *Proxy     `json:"proxy,omitempty"`
	NTP                    NTP        `json:"ntp,omitzero"`
	Backups                *Backups   `json:"backups,omitempty"`
	Telemetry              *Telemetry `json:"telemetry,omitempty"`
	Trade                  *Trade     `json:"trade,omitempty"`
	UPS                    *UPS       `json:"ups,omitempty"`
	Uplink                 *Uplink    `json:"uplink,omitempty"`
	MQTT                   *MQTT      `json:"mqtt,omitempty"`
	Ingress                Ingress    `json:"ingress,omitzero"`

	DeviceClasses []DeviceClass   `json:"deviceClasses,omitempty"`
	Certificates  AppCertificates `json:"certificates,omitzero"`
}

// Registries has the shape of registries.yaml, with Secrets in place of passwords and files.
type Registries struct {
	Mirrors map[string]Mirror   `json:"mirrors,omitempty"`
	Configs map[string]Registry `json:"configs,omitempty"`
}

// Mirror lists where the images of one registry are looked for first.
type Mirror struct {
	Endpoint []string          `json:"endpoint,omitempty"`
	Rewrite  map[string]string `json:"rewrite,omitempty"`
}

// Registry is how to talk to one host.
type Registry struct {
	Auth *RegistryAuth `json:"auth,omitempty"`
	TLS  *RegistryTLS  `json:"tls,omitempty"`
}

// RegistryAuth names the Secret with a registry's credentials.
type RegistryAuth struct {
	SecretRef SecretRef `json:"secretRef"`
}

// RegistryTLS names the Secret with a registry's CA or client certificate.
type RegistryTLS struct {
	SecretRef          *SecretRef `json:"secretRef,omitempty"`
	InsecureSkipVerify bool       `json:"insecureSkipVerify,omitempty"`
}

// SecretRef names a Secret in Namespace.
type SecretRef struct {
	Name string `json:"name"`
}

// DNS holds additions to the DNS of pods.
type DNS struct {
	Hosts      []Host      `json:"hosts,omitempty"`
	Forwarders []Forwarder `json:"forwarders,omitempty"`
}

// Host has the shape of a pod's hostAliases entry.
type Host struct {
	IP        string   `json:"ip"`
	Hostnames []string `json:"hostnames"`
}

// Forwarder sends the queries of a zone to servers, each an IP address with an optional port.
type Forwarder struct {
	Zone    string   `json:"zone"`
	Servers []string `json:"servers"`
}

// Proxy is the forward proxy for HTTP and HTTPS.
type Proxy struct {
	URL       string     `json:"url"`
	SecretRef *SecretRef `json:"secretRef,omitempty"`
	NoProxy   []string   `json:"noProxy,omitempty"`
}

// NTP lists time servers.
type NTP struct {
	Servers []string `json:"servers,omitempty"`
}

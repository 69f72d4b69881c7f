package settings

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
)

// Format is the version of Document. Fields may be added within a version, since readers skip unknown ones.
const Format = 1

// Document is what every node of a site applies. It holds credentials and must not be logged.
type Document struct {
	Format int `json:"format"`
	// Accepted is the last SiteSettings that passed validation.
	Accepted Resolved `json:"accepted,omitzero"`
	// CoreDNS is the data of CoreDNSConfigMap. Nodes validate it, because only a running CoreDNS can.
	CoreDNS map[string]string `json:"coreDNS,omitempty"`
	// Nodes are the addresses of the site's nodes, sorted. They bypass the proxy and may query the DNS of pods.
	Nodes []netip.Addr `json:"nodes,omitempty"`
	// Refused says why newer input is not in force, for `atoll status` on every node.
	Refused []Refusal `json:"refused,omitempty"`
	// RefusedVirtualIP is the last refusal of an address since the virtual IP changed. The verdict needs it after a rollback.
	RefusedVirtualIP Refusal `json:"refusedVirtualIP,omitzero"`
	// FormerVirtualIPs were in force and have not been released, the latest first. The site still answers on them.
	FormerVirtualIPs []netip.Addr `json:"formerVirtualIPs,omitempty"`
	// ReleasedVirtualIPs were in force and no longer answer. The site remembers them, so that an undo brings them back.
	ReleasedVirtualIPs []netip.Addr `json:"releasedVirtualIPs,omitempty"`
}

// Refusal is a cause with its remedy.
type Refusal struct {
	Text   string `json:"text"`
	Remedy string `json:"remedy"`
}

// Resolved is a valid Spec with the values of the Secrets that it refers to.
type Resolved struct {
	Spec         Spec                    `json:"spec,omitzero"`
	RegistryAuth map[string]Credentials  `json:"registryAuth,omitempty"` // by host
	RegistryTLS  map[string]Certificates `json:"registryTLS,omitempty"`  // by host
	ProxyAuth    Credentials             `json:"proxyAuth,omitzero"`
	CheckHeaders map[string]Headers      `json:"checkHeaders,omitempty"` // by the name of the trade check
	Broker       Broker                  `json:"broker,omitzero"`        // zero without Spec.MQTT
}

// Credentials are a user name with a password, base64 of both (Auth), or an identity token. The JSON names are those
// of Docker's config.json.
type Credentials struct {
	Username      string `json:"username,omitempty"`
	Password      string `json:"password,omitempty"`
	Auth          string `json:"auth,omitempty"`
	IdentityToken string `json:"identitytoken,omitempty"`
}

func (Credentials) String() string { return "[redacted]" }

// Certificates are PEM. Cert and Key are both set or both empty.
type Certificates struct {
	CA   string `json:"ca,omitempty"`
	Cert string `json:"cert,omitempty"`
	Key  string `json:"key,omitempty"`
}

func (Certificates) String() string { return "[redacted]" }

// Decode reads a Document. Its errors quote no input.
func Decode(data []byte) (Document, error) {
	var d Document
	if json.Unmarshal(data, &d) != nil {
		return Document{}, errors.New("the content is damaged")
	}
	if d.Format != Format {
		return Document{}, fmt.Errorf("the content has format %d, and this version of atoll reads format %d", d.Format, Format)
	}
	return d, nil
}

// Encode is deterministic, so equal bytes mean equal settings.
func (d Document) Encode() ([]byte, error) {
	d.Format = Format
	return json.Marshal(d)
}

// ProxyURL returns the proxy with its credentials, or "".
func (r Resolved) ProxyURL() string {
	if r.Spec.Proxy == nil {
		return ""
	}
	u, err := url.Parse(r.Spec.Proxy.URL)
	if err != nil {
		return "" // Validate has refused such a URL
	}
	if r.ProxyAuth.Username != "" {
		u.User = url.UserPassword(r.ProxyAuth.Username, r.ProxyAuth.Password)
	}
	return u.String()
}

// CABundle returns the extra CAs as one PEM text, or "".
func (r Resolved) CABundle() string {
	var bundle strings.Builder
	for _, text := range r.Spec.CertificateAuthorities {
		bundle.WriteString(strings.TrimSpace(text) + "\n")
	}
	return bundle.String()
}

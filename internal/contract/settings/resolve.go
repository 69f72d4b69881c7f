package settings

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/images/registries"
)

// Secrets holds the data of Secrets by name.
type Secrets map[string]map[string][]byte

// SecretNames returns the Secrets that the Spec refers to, sorted.
func (s Spec) SecretNames() []string {
	var names []string
	for _, r := range s.Registries.Configs {
		if r.Auth != nil {
			names = append(names, r.Auth.SecretRef.Name)
		}
		if r.TLS != nil && r.TLS.SecretRef != nil {
			names = append(names, r.TLS.SecretRef.Name)
		}
	}
	if s.Proxy != nil && s.Proxy.SecretRef != nil {
		names = append(names, s.Proxy.SecretRef.Name)
	}
	for _, c := range s.Trade.checks() {
		if c.HeadersFrom != nil {
			names = append(names, c.HeadersFrom.Name)
		}
	}
	if s.MQTT != nil && s.MQTT.SecretRef != nil {
		names = append(names, s.MQTT.SecretRef.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Resolve validates the Spec for one site and takes from the Secrets the keys that it needs, and no others. The
// result must not be used when there are problems.
func (s Spec) Resolve(cluster Cluster, secrets Secrets) (Resolved, []Problem) {
	ps := problems(s.Validate())
	s.DNS.validateFor(cluster, &ps)
	r := Resolved{Spec: s, RegistryAuth: map[string]Credentials{}, RegistryTLS: map[string]Certificates{}}
	use := func(ref SecretRef, keys string, read func(data map[string][]byte) error, path ...any) {
		name := Namespace + "/" + ref.Name
		if data, ok := secrets[ref.Name]; !ok {
			ps.add("Secret "+name+" does not exist", "create it with "+keys, path...)
			ps[len(ps)-1].Missing = true
		} else if err := read(data); err != nil {
			ps.add(fmt.Sprintf("Secret %s: %v", name, err), cmp.Or(remedy.Of(err), "give the Secret "+keys), path...)
		}
	}
	for _, host := range slices.Sorted(maps.Keys(s.Registries.Configs)) {
		c := s.Registries.Configs[host]
		if c.Auth != nil {
			use(c.Auth.SecretRef, "username and password, or one of auth, identity_token and .dockerconfigjson",
				func(data map[string][]byte) (err error) {
					r.RegistryAuth[host], err = registryCredentials(host, data)
					return err
				}, "registries", "configs", host, "auth")
		}
		if c.TLS != nil && c.TLS.SecretRef != nil {
			use(*c.TLS.SecretRef, "ca.crt, or tls.crt and tls.key, in PEM", func(data map[string][]byte) (err error) {
				r.RegistryTLS[host], err = certificates(data)
				return err
			}, "registries", "configs", host, "tls")
		}
	}
	if s.Proxy != nil && s.Proxy.SecretRef != nil {
		use(*s.Proxy.SecretRef, "username and password", func(data map[string][]byte) error {
			r.ProxyAuth = Credentials{Username: string(data["username"]), Password: string(data["password"])}
			if r.ProxyAuth.Username == "" || r.ProxyAuth.Password == "" {
				return errors.New("username or password is missing")
			}
			return r.ProxyAuth.checkText()
		}, "proxy", "secretRef")
	}
	for i, c := range s.Trade.checks() {
		if c.HeadersFrom == nil {
			continue
		}
		if r.CheckHeaders == nil {
			r.CheckHeaders = map[string]Headers{}
		}
		use(*c.HeadersFrom, "a key for each header, such as Authorization", func(data map[string][]byte) (err error) {
			r.CheckHeaders[c.Name], err = secretHeaders(data)
			return err
		}, "trade", "checks", i, "headersFrom")
	}
	if m := s.MQTT; m != nil {
		if r.Broker = (Broker{URL: m.URL, ServerName: m.ServerName}); m.SecretRef != nil {
			use(*m.SecretRef, "username and password, ca.crt, or all three", r.Broker.readSecret, "mqtt", "secretRef")
		}
	}
	return r, ps
}

// checkText catches the newline that `echo | base64` adds, which would otherwise show only as failing logins.
func (c Credentials) checkText() error {
	for _, field := range [][2]string{{"username", c.Username}, {"password", c.Password}, {"identity_token", c.IdentityToken}} {
		if key, text := field[0], field[1]; !utf8.ValidString(text) || strings.ContainsAny(text, "\r\n\x00") {
			return remedy.Wrap(fmt.Errorf("%s holds a line break or is not text", key),
				"write the value with `printf %%s`, since echo and editors add a line break")
		}
	}
	return nil
}

// Registry converts the credentials for package registries.
func (c Credentials) Registry() *registries.Auth {
	return &registries.Auth{
		Username: c.Username, Password: config.NewSecret(c.Password),
		Auth: config.NewSecret(c.Auth), IdentityToken: config.NewSecret(c.IdentityToken),
	}
}

func registryCredentials(host string, data map[string][]byte) (Credentials, error) {
	c := Credentials{
		Username: string(data["username"]), Password: string(data["password"]),
		Auth: strings.TrimSpace(string(data["auth"])), IdentityToken: string(data["identity_token"]),
	}
	if text, ok := data[".dockerconfigjson"]; ok && c == (Credentials{}) {
		var err error
		if c, err = dockerCredentials(host, text); err != nil {
			return Credentials{}, err
		}
	}
	if c == (Credentials{}) {
		return c, errors.New("no key holds credentials")
	}
	if err := (registries.Config{Configs: map[string]registries.Registry{host: {Auth: c.Registry()}}}).Validate(); err != nil {
		return c, errors.New(strings.ReplaceAll(err.Error(), "registries: ", ""))
	}
	return c, c.checkText()
}

// dockerCredentials finds a host in Docker's config.json, whose keys may be URLs.
func dockerCredentials(host string, text []byte) (Credentials, error) {
	var file struct {
		Auths map[string]Credentials `json:"auths"`
	}
	if json.Unmarshal(text, &file) != nil { // the error could quote a credential
		return Credentials{}, errors.New(".dockerconfigjson is not Docker's config.json")
	}
	for _, key := range slices.Sorted(maps.Keys(file.Auths)) {
		name, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(key, "https://"), "http://"), "/")
		if !registries.SameHost(name, host) {
			continue
		}
		// Docker writes the same credentials in several forms, and containerd takes one.
		switch c := file.Auths[key]; {
		case c.IdentityToken != "":
			return Credentials{IdentityToken: c.IdentityToken}, nil
		case c.Auth != "":
			return Credentials{Auth: c.Auth}, nil
		default:
			return c, nil
		}
	}
	return Credentials{}, fmt.Errorf(".dockerconfigjson has no entry for %s", host)
}

func certificates(data map[string][]byte) (Certificates, error) {
	c := Certificates{CA: string(data["ca.crt"]), Cert: string(data["tls.crt"]), Key: string(data["tls.key"])}
	if c == (Certificates{}) {
		return c, errors.New("no key holds a certificate")
	}
	if c.CA != "" {
		if err := checkCertificates(c.CA); err != nil {
			return c, fmt.Errorf("ca.crt %w", err)
		}
	}
	if c.Cert != "" || c.Key != "" {
		if _, err := tls.X509KeyPair([]byte(c.Cert), []byte(c.Key)); err != nil {
			return c, errors.New("tls.crt and tls.key are not a certificate with its key")
		}
	}
	return c, nil
}

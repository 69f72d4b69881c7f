package settings

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
)

// MQTT names the site's broker. The kind's schema bounds the values.
type MQTT struct {
	URL        string      `json:"url"`
	ServerName string      `json:"serverName,omitempty"`
	SecretRef  *SecretRef  `json:"secretRef,omitempty"`
	Forward    MQTTForward `json:"forward,omitzero"`
}

// MQTTForward lists the topic filters whose messages go to the hub.
type MQTTForward struct {
	Topics      []string `json:"topics,omitempty"`
	SpoolBytes  int64    `json:"spoolBytes,omitempty"`
	BytesPerDay int64    `json:"bytesPerDay,omitempty"`
}

// Broker is what a client needs to connect. An empty CA (PEM) selects the host's CAs.
type Broker struct {
	URL        string      `json:"url"`
	ServerName string      `json:"serverName,omitempty"`
	Login      Credentials `json:"login,omitzero"`
	CA         string      `json:"ca,omitempty"`
}

// Address returns the host and port. The error does not quote the URL, which may hold a password.
func (b Broker) Address() (address string, useTLS bool, err error) {
	u, err := url.Parse(b.URL)
	if err != nil || (b.URL != "mqtt://"+u.Host && b.URL != "mqtts://"+u.Host) || !validHostPort(u.Host) {
		return "", false, errors.New("is not like mqtts://HOST:8883 or mqtt://HOST:1883, without a login or a path")
	}
	port := map[string]string{"mqtt": "1883", "mqtts": "8883"}[u.Scheme]
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)), u.Scheme == "mqtts", nil
}

// topicFilter follows section 4.7 of MQTT 5, but refuses control characters, and a * that was meant as a wildcard.
var topicFilter = regexp.MustCompile(`^((\+|[^/+#*\pC]*)/)*(\+|#|[^/+#*\pC]*)$`)

func (m *MQTT) validate(ps *problems) {
	if m == nil {
		return
	}
	if _, useTLS, err := (Broker{URL: m.URL}).Address(); err != nil {
		ps.add(err.Error(), "correct the URL; the login belongs into the Secret that secretRef names", "mqtt", "url")
	} else if m.ServerName != "" && (!useTLS || !validName(m.ServerName)) {
		ps.add("needs a DNS name and an mqtts URL", "write the name in the broker's certificate", "mqtt", "serverName")
	}
	for i, filter := range m.Forward.Topics {
		if filter == "" || filter[0] == '$' || !topicFilter.MatchString(filter) {
			ps.add(fmt.Sprintf("%q is not a topic filter that can be forwarded", filter),
				"write it like sales/# or fridges/+/door, without * or a leading $", "mqtt", "forward", "topics", i)
		}
	}
}

func (b *Broker) readSecret(data map[string][]byte) error {
	b.Login, b.CA = Credentials{Username: string(data["username"]), Password: string(data["password"])}, string(data["ca.crt"])
	if (b.Login.Username == "") != (b.Login.Password == "") || b.Login.Username+b.CA == "" {
		return errors.New("username or password is missing")
	}
	if err := checkCertificates(b.CA); b.CA != "" && err != nil {
		return fmt.Errorf("ca.crt %w", err)
	}
	return b.Login.checkText()
}

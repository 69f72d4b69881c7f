package devices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gosnmp/gosnmp"

	"github.com/atollhq/atoll/internal/contract/device"
)

const (
	// oidsPerRequest keeps answers within the small datagrams that embedded agents send.
	oidsPerRequest = 10
	// secretEvery is how soon a changed Secret is noticed.
	secretEvery = 30 * time.Second
)

// snmpDriver speaks SNMP v2c and v3 with one agent.
type snmpDriver struct {
	secret func(ctx context.Context, name string) (map[string][]byte, error)

	agent    device.SNMP
	login    snmpLogin
	loggedAt time.Time
	client   *gosnmp.GoSNMP            // nil while closed
	types    map[string]gosnmp.Asn1BER // by OID, as last read
}

type snmpLogin struct{ community, username, authPassword, privPassword string }

// loginOf drops the line break that an editor or `echo` leaves at the end of a Secret's value.
func loginOf(agent device.SNMP, data map[string][]byte) (snmpLogin, error) {
	key := func(name string) string { return strings.TrimRight(string(data[name]), "\r\n") }
	l := snmpLogin{key("community"), key("username"), key("authPassword"), key("privPassword")}
	switch {
	case agent.Version != "v3" && l.community == "":
		return l, errors.New("the key community is missing")
	case agent.Version == "v3" && (l.username == "" || l.authPassword == ""):
		return l, errors.New("the key username or authPassword is missing")
	case agent.PrivProtocol != "" && l.privPassword == "":
		return l, errors.New("the key privPassword is missing")
	}
	return l, nil
}

func (d *snmpDriver) refreshLogin(ctx context.Context, agent device.SNMP) error {
	known := agent == d.agent
	if known && time.Since(d.loggedAt) < secretEvery {
		return nil
	}
	var login snmpLogin
	data, err := d.secret(ctx, agent.Secret)
	if err != nil && known { // the fridge matters more than the API
		d.loggedAt = time.Now()
		return nil
	} else if err == nil {
		login, err = loginOf(agent, data)
	}
	if err != nil {
		return fmt.Errorf("read Secret kube-system/%s: %w", agent.Secret, err)
	}
	if !known || login != d.login {
		d.close()
	}
	d.agent, d.login, d.loggedAt = agent, login, time.Now()
	return nil
}

func (d *snmpDriver) open(ctx context.Context) error {
	host, portText := splitAddress(d.agent.Address, "161")
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return err
	}
	c := &gosnmp.GoSNMP{Context: ctx, Target: host, Port: uint16(port), Timeout: answerTimeout, Version: gosnmp.Version2c, Community: d.login.community}
	if d.agent.Version == "v3" {
		usm := &gosnmp.UsmSecurityParameters{
			UserName: d.login.username, AuthenticationPassphrase: d.login.authPassword, PrivacyProtocol: gosnmp.NoPriv,
			AuthenticationProtocol: map[string]gosnmp.SnmpV3AuthProtocol{
				"MD5": gosnmp.MD5, "SHA": gosnmp.SHA, "SHA224": gosnmp.SHA224, "SHA256": gosnmp.SHA256, "SHA384": gosnmp.SHA384, "SHA512": gosnmp.SHA512,
			}[cmp.Or(d.agent.AuthProtocol, "SHA")],
		}
		c.Version, c.Community, c.SecurityModel, c.SecurityParameters, c.MsgFlags = gosnmp.Version3, "", gosnmp.UserSecurityModel, usm, gosnmp.AuthNoPriv
		if d.login.privPassword != "" {
			c.MsgFlags, usm.PrivacyPassphrase = gosnmp.AuthPriv, d.login.privPassword
			usm.PrivacyProtocol = map[string]gosnmp.SnmpV3PrivProtocol{
				"DES": gosnmp.DES, "AES": gosnmp.AES, "AES192": gosnmp.AES192, "AES256": gosnmp.AES256, "AES192C": gosnmp.AES192C, "AES256C": gosnmp.AES256C,
			}[cmp.Or(d.agent.PrivProtocol, "AES")]
		}
	}
	if err := c.Connect(); err != nil {
		return err
	}
	d.client, d.types = c, map[string]gosnmp.Asn1BER{}
	return nil
}

func (d *snmpDriver) close() {
	if d.client != nil {
		_ = d.client.Close() // nothing is buffered
		d.client = nil
	}
}

func (d *snmpDriver) read(ctx context.Context, p *plan) (samples []sample, err error) {
	if err = d.refreshLogin(ctx, *p.spec.SNMP); err == nil && d.client == nil {
		err = d.open(ctx)
	}
	if err != nil {
		return nil, err
	}
	for properties := range slices.Chunk(p.properties, oidsPerRequest) {
		more, err := d.get(properties)
		if err != nil {
			d.close() // a v3 agent that has restarted must be discovered again
			return samples, fmt.Errorf("%w; check the address and the credentials", withoutLocalPort(err))
		}
		samples = append(samples, more...)
	}
	return samples, nil
}

func (d *snmpDriver) get(properties []device.Property) (samples []sample, err error) {
	var oids []string
	for _, p := range properties {
		oids = append(oids, "."+strings.TrimPrefix(p.SNMP.OID, "."))
	}
	answer, err := d.client.Get(oids)
	if err != nil {
		return nil, err
	}
	for i, p := range properties {
		s := sample{at: time.Now()}
		switch {
		case answer.Error != gosnmp.NoError:
			s.err = fmt.Errorf("the agent answers %s", answer.Error)
		case len(answer.Variables) != len(oids) || answer.Variables[i].Name != oids[i]:
			s.err = errors.New("the agent answers with another OID")
		default:
			s, d.types[p.SNMP.OID] = sampleOfVariable(p, answer.Variables[i], s.at), answer.Variables[i].Type
		}
		samples = append(samples, s)
	}
	return samples, nil
}

func sampleOfVariable(p device.Property, v gosnmp.SnmpPDU, at time.Time) sample {
	switch value := v.Value.(type) {
	case nil:
		return sample{at: at, err: fmt.Errorf("the agent answers %s for %s", v.Type, p.SNMP.OID)}
	case []byte:
		return sampleOfText(p, string(value), at)
	case float32, float64:
		return sampleOfText(p, fmt.Sprint(value), at)
	case string: // an address or an OID
		return sampleOfText(p, value, at)
	}
	return sample{value: scaled(p, new(big.Rat).SetInt(gosnmp.ToBigInt(v.Value))), at: at}
}

// write uses the type with which the agent has answered.
func (d *snmpDriver) write(_ context.Context, _ *plan, p device.Property, raw *big.Rat) error {
	v := gosnmp.SnmpPDU{Name: p.SNMP.OID, Type: d.types[p.SNMP.OID]}
	switch n := raw.Num(); {
	case d.client == nil:
		return errors.New("the connection was lost")
	case v.Type == gosnmp.Integer && device.Fits(n, 32, true):
		v.Value = int(n.Int64())
	case (v.Type == gosnmp.Gauge32 || v.Type == gosnmp.TimeTicks) && device.Fits(n, 32, false):
		v.Value = uint32(n.Uint64())
	case v.Type == gosnmp.OctetString:
		v.Value = n.String()
	default:
		return fmt.Errorf("an object of type %s cannot take %s", v.Type, n)
	}
	answer, err := d.client.Set([]gosnmp.SnmpPDU{v})
	if err == nil && answer.Error != gosnmp.NoError {
		err = fmt.Errorf("the agent answers %s", answer.Error)
	}
	return withoutLocalPort(err)
}

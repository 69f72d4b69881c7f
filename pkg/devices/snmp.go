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
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// printerErrors is hrPrinterDetectedErrorState. Its bits can look like text: "no toner, low toner" is the digit 0.
	printerErrors = ".1.3.6.1.2.1.25.3.5.1.2."
	// secretEvery is how soon a changed Secret is noticed.
	secretEvery = 30 * time.Second
)

// snmpDriver speaks SNMP with one agent. Each request has one OID, because an agent fails or drops a whole request
// for one object that it cannot deliver, and small agents take no more.
type snmpDriver struct {
	secret  func(ctx context.Context, name string) (map[string][]byte, error)
	connect func(*gosnmp.GoSNMP) error

	agent    device.SNMP
	login    snmpLogin
	loggedAt time.Time
	client   *gosnmp.GoSNMP            // nil while closed
	types    map[string]gosnmp.Asn1BER // by OID, as last read
	pacer    pacer
}

type snmpLogin struct{ community, username, authPassword, privPassword string }

// loginOf drops the line break that an editor or `echo` leaves at the end of a Secret's value.
func loginOf(agent device.SNMP, data map[string][]byte) (snmpLogin, error) {
	key := func(name string) string { return strings.TrimRight(string(data[name]), "\r\n") }
	l := snmpLogin{key("community"), key("username"), key("authPassword"), key("privPassword")}
	switch {
	case agent.Version != "v3" && l.community == "":
		return l, errors.New("the key community is missing")
	case agent.Version == "v3" && (l.username == "" || (l.authPassword == "" && agent.AuthProtocol != "none")):
		return l, errors.New("the key username or authPassword is missing")
	case agent.AuthProtocol == "none" && l.authPassword+l.privPassword != "":
		return l, errors.New("authProtocol none takes no password")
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
		return setupError{fmt.Errorf("read Secret kube-system/%s: %w; create or correct the Secret", agent.Secret, err)}
	}
	if !known || login != d.login {
		d.close()
	}
	if !known {
		d.types = map[string]gosnmp.Asn1BER{}
	}
	d.agent, d.login, d.loggedAt = agent, login, time.Now()
	return nil
}

// prepare leaves an open client. The client never repeats a request, which could be a write.
func (d *snmpDriver) prepare(ctx context.Context, p *plan, pause time.Duration) error {
	retry.Sleep(ctx, pause)
	if err := d.refreshLogin(ctx, *p.spec.SNMP); err != nil || d.client != nil {
		return err
	}
	host, portText := splitAddress(d.agent.Address, "161")
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return err
	}
	c := &gosnmp.GoSNMP{
		Context: ctx, Target: host, Port: uint16(port), Transport: d.agent.Transport, Timeout: p.spec.Timeout(),
		Version: gosnmp.Version2c, Community: d.login.community, ContextName: d.agent.Context,
	}
	if d.agent.Version == "v1" {
		c.Version = gosnmp.Version1
	}
	if d.agent.Version == "v3" {
		usm := &gosnmp.UsmSecurityParameters{
			UserName: d.login.username, AuthenticationPassphrase: d.login.authPassword, PrivacyProtocol: gosnmp.NoPriv,
			AuthenticationProtocol: map[string]gosnmp.SnmpV3AuthProtocol{
				"MD5": gosnmp.MD5, "SHA": gosnmp.SHA, "SHA224": gosnmp.SHA224, "SHA256": gosnmp.SHA256, "SHA384": gosnmp.SHA384, "SHA512": gosnmp.SHA512,
			}[cmp.Or(d.agent.AuthProtocol, "SHA")],
		}
		c.Version, c.Community, c.SecurityModel, c.SecurityParameters, c.MsgFlags = gosnmp.Version3, "", gosnmp.UserSecurityModel, usm, gosnmp.AuthNoPriv
		if d.agent.AuthProtocol == "none" {
			c.MsgFlags, usm.AuthenticationProtocol = gosnmp.NoAuthNoPriv, gosnmp.NoAuth
		} else if d.login.privPassword != "" {
			c.MsgFlags, usm.PrivacyPassphrase = gosnmp.AuthPriv, d.login.privPassword
			usm.PrivacyProtocol = map[string]gosnmp.SnmpV3PrivProtocol{
				"DES": gosnmp.DES, "AES": gosnmp.AES, "AES192": gosnmp.AES192, "AES256": gosnmp.AES256, "AES192C": gosnmp.AES192C, "AES256C": gosnmp.AES256C,
			}[cmp.Or(d.agent.PrivProtocol, "AES")]
		}
	}
	if err := d.connect(c); err != nil {
		return err
	}
	d.client = c
	return nil
}

func (d *snmpDriver) close() {
	if d.client != nil {
		_ = d.client.Close() // nothing is buffered
		d.client = nil
	}
}

func (*snmpDriver) endCycle(*plan) {}

func oidOf(p device.Property) string { return "." + strings.TrimPrefix(p.SNMP.OID, ".") }

func (d *snmpDriver) read(ctx context.Context, p *plan, property device.Property) (s sample, err error) {
	err = d.pacer.read(0, property.Name, p.spec.Pause(), func(pause time.Duration) (_ time.Time, err error) {
		s, err = d.get(ctx, p, property, pause)
		return time.Now(), err
	})
	return s, err
}

func (d *snmpDriver) get(ctx context.Context, p *plan, property device.Property, pause time.Duration) (sample, error) {
	if err := d.prepare(ctx, p, pause); err != nil {
		return sample{}, err
	}
	oid := oidOf(property)
	answer, err := d.client.Get([]string{oid})
	s := sample{at: time.Now()}
	switch {
	case err != nil:
		d.close() // a v3 agent that has restarted must be discovered again
		if errors.Is(err, gosnmp.ErrMaxRetriesExceeded) {
			err = errors.New("request timed out; if the device is only slow, raise timeoutSeconds")
		}
		return sample{}, fmt.Errorf("%w; check the address and the credentials", withoutLocalPort(err))
	case answer.Error == gosnmp.AuthorizationError:
		s.err = fmt.Errorf("the agent answers %s; check the user's rights and spec.snmp.context", answer.Error)
	case answer.Error != gosnmp.NoError:
		s.err = fmt.Errorf("the agent answers %s", answer.Error)
	case len(answer.Variables) != 1 || answer.Variables[0].Name != oid:
		s.err = errors.New("the agent answers with another OID")
	default:
		s, d.types[oid] = sampleOfVariable(property, answer.Variables[0], s.at), answer.Variables[0].Type
	}
	return s, nil
}

func sampleOfVariable(p device.Property, v gosnmp.SnmpPDU, at time.Time) sample {
	switch value := v.Value.(type) {
	case nil:
		return sample{at: at, err: fmt.Errorf("the agent answers %s for %s", v.Type, p.SNMP.OID)}
	case []byte:
		return sampleOfOctets(p, value, at)
	case float32, float64:
		if raw := device.Number(fmt.Sprint(value)).Rat(); raw != nil {
			return sampleOfNumber(p, raw, at)
		}
		return sample{at: at, err: fmt.Errorf("the device reports %v", value)}
	case string: // an address or an OID
		return sampleOfText(p, value, at)
	}
	return sampleOfNumber(p, new(big.Rat).SetInt(gosnmp.ToBigInt(v.Value)), at)
}

func sampleOfOctets(p device.Property, octets []byte, at time.Time) sample {
	switch encoding := p.SNMP.Encoding; {
	case encoding == "" && p.Bit != nil:
		// MIBs count bits from the left, and agents leave out trailing zero octets.
		end := *p.Bit + cmp.Or(p.BitCount, 1)
		padded := make([]byte, (end+7)/8)
		copy(padded, octets)
		octets, p.Bit = padded, new(8*uint(len(padded))-end)
	case encoding == "hex":
		return sampleOfText(p, strings.ReplaceAll(fmt.Sprintf("% x", octets), " ", ":"), at)
	case encoding == "text" || (encoding == "" && !strings.HasPrefix(oidOf(p), printerErrors)):
		s := sampleOfText(p, string(octets), at)
		if s.err != nil && encoding == "" {
			s.err = fmt.Errorf("%w (for binary values, set bit or snmp.encoding)", s.err)
		}
		return s
	case len(octets) > 16:
		return sample{at: at, err: fmt.Errorf("%d bytes are too many for a number", len(octets))}
	case encoding == "littleEndian":
		slices.Reverse(octets)
	}
	return sampleOfNumber(p, new(big.Rat).SetInt(new(big.Int).SetBytes(octets)), at)
}

func (d *snmpDriver) write(ctx context.Context, p *plan, property device.Property, raw *big.Rat, consent func() error) (WriteState, error) {
	if err := d.prepare(ctx, p, d.pacer.beforeWrite(0, p.spec.Pause())); err != nil {
		return Pending, err
	}
	v, err := d.variableOf(property, raw)
	if err == nil {
		err = consent()
	}
	if err != nil {
		return Pending, err
	}
	answer, err := d.client.Set([]gosnmp.SnmpPDU{v})
	switch {
	case err != nil:
		d.close()
		return Unknown, withoutLocalPort(err)
	case answer.PDUType != gosnmp.GetResponse || (answer.Error == gosnmp.NoError && len(answer.Variables) == 0):
		return Unknown, errors.New("the agent's answer is no confirmation")
	case answer.Error == gosnmp.NoError:
		return Applied, nil
	case answer.Error == gosnmp.UndoFailed || answer.Error == gosnmp.GenErr: // also a proxy's timeout
		return Unknown, fmt.Errorf("the agent answers %s", answer.Error)
	}
	return Failed, fmt.Errorf("the agent answers %s", answer.Error)
}

// variableOf uses the model's type, or else the type with which the agent has answered.
func (d *snmpDriver) variableOf(p device.Property, raw *big.Rat) (gosnmp.SnmpPDU, error) {
	declared := map[string]gosnmp.Asn1BER{
		"integer": gosnmp.Integer, "gauge": gosnmp.Gauge32, "timeTicks": gosnmp.TimeTicks, "string": gosnmp.OctetString,
	}[p.SNMP.WriteType]
	v := gosnmp.SnmpPDU{Name: oidOf(p), Type: cmp.Or(declared, gosnmp.Integer)}
	if declared == 0 && !p.WriteOnly {
		v.Type = d.types[v.Name]
	}
	switch n := raw.Num(); {
	case v.Type == gosnmp.Integer && device.Fits(n, 32, true):
		v.Value = int(n.Int64())
	case (v.Type == gosnmp.Gauge32 || v.Type == gosnmp.TimeTicks) && device.Fits(n, 32, false):
		v.Value = uint32(n.Uint64())
	case v.Type == gosnmp.OctetString:
		v.Value = textOf(p, raw)
	default:
		return v, fmt.Errorf("an object of type %s cannot take %s", v.Type, n)
	}
	return v, nil
}

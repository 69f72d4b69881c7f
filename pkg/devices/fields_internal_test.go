package devices

import (
	"context"
	"errors"
	"math/big"
	"testing"
	"time"

	"github.com/gosnmp/gosnmp"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/pkg/devices/modbus"
)

func planOfSpec(t *testing.T, spec string) *plan {
	t.Helper()
	p := &plan{object: &object{}}
	checktest.NoError(t, yaml.UnmarshalStrict([]byte("{"+spec+"}"), &p.spec))
	return p
}

func TestModbusFieldsReachTheLine(t *testing.T) {
	serial := func(baud, data, stop uint, parity string) modbus.Line {
		return modbus.Line{Network: "serial", Address: "/dev/x", BaudRate: baud, DataBits: data, StopBits: stop, Parity: parity}
	}
	for spec, want := range map[string]modbus.Unit{
		"modbus: {serial: {port: /dev/x}}": {Line: serial(19200, 8, 1, "even"), Framing: modbus.RTU, ID: 1, Timeout: 3 * time.Second},
		"modbus: {framing: ascii, serial: {port: /dev/x, baudRate: 9600, dataBits: 7, stopBits: 2, parity: odd}}": {
			Line: serial(9600, 7, 2, "odd"), Framing: "ascii", ID: 1, Timeout: 3 * time.Second,
		},
		"timeoutSeconds: 9, pauseMilliseconds: 50, modbus: {address: a, transport: udp, unit: 7, connectDelaySeconds: 2, writeMultiple: true}": {
			Line: modbus.Line{Network: "udp", Address: "a:502"}, Framing: modbus.TCP, ID: 7,
			Timeout: 9 * time.Second, Pause: 50 * time.Millisecond, ConnectDelay: 2 * time.Second, WriteMultiple: true,
		},
	} {
		if got := modbusUnit(planOfSpec(t, spec)); got != want {
			t.Errorf("%s: %+v, want %+v", spec, got, want)
		}
	}
}

func TestSNMPFieldsReachTheClient(t *testing.T) {
	for name, want := range map[string]gosnmp.SnmpV3PrivProtocol{
		"": gosnmp.AES, "DES": gosnmp.DES, "AES": gosnmp.AES, "AES192": gosnmp.AES192, "AES256": gosnmp.AES256,
		"AES192C": gosnmp.AES192C, "AES256C": gosnmp.AES256C,
	} {
		var client *gosnmp.GoSNMP
		notConnected := errors.New("not connected")
		d := &snmpDriver{
			secret: func(context.Context, string) (map[string][]byte, error) {
				return map[string][]byte{"username": []byte("u"), "authPassword": []byte("a"), "privPassword": []byte("p")}, nil
			},
			connect: func(c *gosnmp.GoSNMP) error { client = c; return notConnected },
		}
		p := planOfSpec(t, "snmp: {address: a, version: v3, secret: s, transport: tcp, context: ups, privProtocol: '"+name+"'}")
		if err := d.prepare(t.Context(), p, 0); !errors.Is(err, notConnected) {
			t.Fatal(err)
		}
		usm, _ := client.SecurityParameters.(*gosnmp.UsmSecurityParameters)
		if usm.PrivacyProtocol != want || client.MsgFlags != gosnmp.AuthPriv || client.Transport != "tcp" || client.ContextName != "ups" {
			t.Errorf("privProtocol %q: %v in %+v", name, usm.PrivacyProtocol, client)
		}
	}
}

func TestWriteTypeChoosesTheSNMPType(t *testing.T) {
	d := &snmpDriver{types: map[string]gosnmp.Asn1BER{".1.3": gosnmp.Gauge32}}
	for name, want := range map[string]gosnmp.Asn1BER{
		"": gosnmp.Gauge32, "integer": gosnmp.Integer, "gauge": gosnmp.Gauge32, "timeTicks": gosnmp.TimeTicks, "string": gosnmp.OctetString,
	} {
		got, err := d.variableOf(device.Property{SNMP: &device.Object{OID: "1.3", WriteType: name}}, big.NewRat(4, 1))
		if err != nil || got.Type != want {
			t.Errorf("writeType %q: %v, %v; want %v", name, got.Type, err, want)
		}
	}
}

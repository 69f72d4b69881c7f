package fleet_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	meterModel = `apiVersion: atoll.dev/v1
kind: DeviceModel
metadata: {name: meter}
spec:
  properties:
  - {name: cold, writable: true, modbus: {holding: 0, type: int16, scale: 0.1}}
  - {name: intHigh, writable: true, modbus: {holding: 2, type: int32}}
  - {name: intLow, writable: true, modbus: {holding: 4, type: int32, wordOrder: lowFirst}}
  - {name: floatHigh, writable: true, modbus: {holding: 6, type: float32}}
  - {name: floatLow, writable: true, modbus: {holding: 8, type: float32, wordOrder: lowFirst}}
  - {name: relay, writable: true, modbus: {coil: 3}}
  - {name: total, modbus: {input: 0, type: uint32}}
  - {name: door, modbus: {discrete: 0}}
`
	snmpdConfig = `rwcommunity s3cret
createUser shop SHA-256 auth-password AES priv-password
rwuser shop priv
createUser guest
rouser guest noauth
createUser office SHA auth-password
rouser office auth .1 printer
override .1.3.6.1.2.1.25.3.5.1.2.1 octet_str 0x30
override .1.3.6.1.4.1.8072.9999.1.0 integer -185
override .1.3.6.1.4.1.8072.9999.2.0 counter 4000000000
override .1.3.6.1.4.1.8072.9999.3.0 octet_str "Toner low"
override -rw .1.3.6.1.4.1.8072.9999.4.0 integer 0
`
	printerModel = `apiVersion: atoll.dev/v1
kind: DeviceModel
metadata: {name: printer}
spec:
  properties:
  - {name: cold, snmp: {oid: 1.3.6.1.4.1.8072.9999.1.0, scale: 0.1}}
  - {name: pages, snmp: {oid: .1.3.6.1.4.1.8072.9999.2.0}}
  - {name: display, snmp: {oid: 1.3.6.1.4.1.8072.9999.3.0}}
  - {name: offset, writable: true, snmp: {oid: 1.3.6.1.4.1.8072.9999.4.0}}
  - {name: errors, snmp: {oid: 1.3.6.1.2.1.25.3.5.1.2.1}}
  - {name: noToner, bit: 3, snmp: {oid: 1.3.6.1.2.1.25.3.5.1.2.1}}
---
{apiVersion: v1, kind: Secret, metadata: {name: guest, namespace: kube-system}, stringData: {username: guest}}
---
{apiVersion: v1, kind: Secret, metadata: {name: office, namespace: kube-system}, stringData: {username: office, authPassword: auth-password}}
---
{apiVersion: v1, kind: Secret, metadata: {name: v2, namespace: kube-system}, stringData: {community: s3cret}}
---
{apiVersion: v1, kind: Secret, metadata: {name: v3, namespace: kube-system}, stringData: {username: shop, authPassword: auth-password, privPassword: priv-password}}
---
{apiVersion: v1, kind: Secret, metadata: {name: wrong, namespace: kube-system}, stringData: {username: shop, authPassword: not-the-password}}
`
	sensorModel = `apiVersion: atoll.dev/v1
kind: DeviceModel
metadata: {name: sensor}
spec:
  properties:
  - {name: cold, mqtt: {field: probe.celsius}}
  - {name: level, writable: true, maximum: 10, mqtt: {topic: level, commandTopic: level/set}}
`
)

// deviceSite is a server and an agent without a hub.
type deviceSite struct {
	*deviceRack
	site   *lab.Site
	server *lab.Node
}

func (s deviceSite) device(name, spec string) {
	s.t.Helper()
	applyOn(s.t, s.server, fmt.Sprintf("{apiVersion: atoll.dev/v1, kind: Device, metadata: {name: %s}, spec: {%s}}", name, spec))
}

func (s deviceSite) await(name string, facts ...string) twinStatus {
	s.t.Helper()
	return awaitTwin(s.t, s.site, s.server, name, facts...)
}

// TestDeviceProtocols has the binary read and set Debian's pymodbus, snmpd and mosquitto, and checks with their clients.
func TestDeviceProtocols(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.Devices)
	root := debianDevices(t)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2, Servers: 1, Images: []string{}})
	noError(t, l.Up(t.Context()))
	site := l.Site(1)
	for name, part := range map[string]func(deviceSite){"tcp": modbusTCP, "rtu": modbusRTU, "variants": modbusVariants, "snmp": snmpAgent, "mqtt": mqttSensor} {
		t.Run(name, func(t *testing.T) { part(deviceSite{newDeviceRack(t, root, site), site, site.Node(1)}) })
	}
	out, err := site.Node(1).Exec(t.Context(), "sh", "-c", "atoll device list; atoll kubectl get devices -o wide; atoll status")
	t.Log(out, err)
	log, err := site.Node(1).Logs()
	noError(t, err)
	if strings.Contains(out+log, "s3cret") || strings.Contains(out+log, "-password") {
		t.Error("a credential is in the log or the status")
	}
}

func modbusTCP(s deviceSite) {
	stop := s.serveModbus("502")
	s.setRegister(s.address, "20", "4", "41")
	applyOn(s.t, s.server, strings.Replace(fridgeManifest, "10.4.21.50", s.address, 1))
	s.await("fridge-1", "OK", "temperature=4.1", "setpoint=4", "setpoint:applied")
	s.wantRegister(s.address, "21", "4", "40")
	s.meter("meter-tcp", fmt.Sprintf("{address: %s, unit: 2}", s.address), "-a 2 "+s.address, "n1")

	patch := func(setpoint string) {
		_, err := s.server.Exec(s.t.Context(), "atoll", "kubectl", "patch", "device", "fridge-1", "--type", "merge", "-p", `{"spec": {"desired": {"setpoint": `+setpoint+`}}}`)
		noError(s.t, err)
	}
	patch("80")
	s.await("fridge-1", "Fault", "setpoint:refused", "temperature=4.1", "?80 is out of range")
	s.wantRegister(s.address, "21", "4", "40")
	patch("-18")
	s.await("fridge-1", "OK", "setpoint=-18")

	stop()
	frozen := s.await("meter-tcp", "Silent", "total=4294967295/bad")
	if age := time.Since(frozen.Reported["total"].Time); age < 2*time.Second {
		s.t.Errorf("the frozen value is only %s old", age)
	}
	s.serveModbus("502") // with its factory settings, which a value that was set by hand does not correct
	s.await("fridge-1", "OK", "setpoint=0", "setpoint:applied")
}

// modbusVariants covers what mbpoll cannot speak, so pymodbus alone judges the frames.
func modbusVariants(s deviceSite) {
	applyOn(s.t, s.server, strings.NewReplacer("meter", "converter", "coil: 3", "coil: 11, block: {start: 0, count: 16}").Replace(meterModel))
	for i, row := range [][2]string{{"udp", "transport: udp"}, {"tcp-rtu", "framing: rtu, writeMultiple: true"}, {"tcp-ascii", "framing: ascii, disconnect: true"}} {
		port := fmt.Sprint(510 + i)
		s.serve(row[0], "/usr/bin/python3", "testdata/modbus_device.py", row[0], s.address, port)
		s.device(row[0], fmt.Sprintf("model: converter, modbus: {address: '%s:%s', %s}, desired: {cold: -0.1, intLow: -70000, relay: 1}", s.address, port, row[1]))
		s.await(row[0], "OK", "cold=-0.1", "intLow=-70000", "relay=1", "total=4294967295", "door=1")
	}
}

func modbusRTU(s deviceSite) {
	nodePort, hostPort := s.serveRTU(s.site.Node(2))
	line := fmt.Sprintf("serial: {port: %s, node: n2, parity: none}", nodePort)
	s.meter("meter-rtu", "{"+line+"}", "-m rtu -P none "+hostPort, "n2")
	s.device("absent-rtu", "model: meter, intervalSeconds: 1, modbus: {unit: 9, "+line+"}")
	s.await("absent-rtu", "Silent", "?timed out")
	s.device("meter-rtu", "model: meter, modbus: {"+line+"}")
	s.await("meter-rtu", "OK", "floatLow=0.1")
}

// meter writes with mbpoll and reads with atoll, and then the reverse. mbpoll's -B puts the high word first.
func (s deviceSite) meter(name, modbus, target, node string) {
	s.setRegister(target, "0", "4", "65351")
	s.setRegister("-B "+target, "2", "4:int", "-100000")
	s.setRegister(target, "4", "4:int", "2000000001")
	s.setRegister("-B "+target, "6", "4:float", "-4.1")
	s.setRegister(target, "8", "4:float", "230.5")
	applyOn(s.t, s.server, meterModel)
	s.device(name, "model: meter, intervalSeconds: 1, modbus: "+modbus)
	s.await(name, "OK", "node="+node, "cold=-18.5", "intHigh=-100000", "intLow=2000000001", "floatHigh=-4.1", "floatLow=230.5", "relay=0", "total=4294967295", "door=1")
	interval := map[bool]int{true: 3600, false: 1}[node == "n2"] // a serial line has room for one client at a time
	s.device(name, fmt.Sprintf("model: meter, intervalSeconds: %d, modbus: %s, desired: {cold: -0.1, intHigh: 70000, intLow: -70000, floatHigh: -2.5, floatLow: 0.1, relay: true}", interval, modbus))
	s.await(name, "OK", "cold=-0.1", "floatLow=0.1", "relay=1", "relay:applied")
	s.wantRegister(target, "0", "4", "65535 (-1)")
	s.wantRegister("-B "+target, "2", "4:int", "70000")
	s.wantRegister(target, "4", "4:int", "-70000")
	s.wantRegister("-B "+target, "6", "4:float", "-2.5")
	s.wantRegister(target, "8", "4:float", "0.1")
	s.wantRegister(target, "3", "0", "1")
}

func snmpAgent(s deviceSite) {
	proxy := "proxy -Cn printer -v2c -c s3cret " + s.address + " .1.3\n"
	serve := func() func() {
		return s.serve("snmpd", "/usr/sbin/snmpd", "-f", "-Lo", "-C", "-c", write(s.t, snmpdConfig+proxy), "udp:"+s.address+":161,tcp:"+s.address+":161")
	}
	stop := serve()
	get := func(object, want string) {
		s.says(want+"\n", "snmpget", "-v2c", "-c", "s3cret", s.address, ".1.3.6.1.4.1.8072.9999."+object+".0")
	}
	get("1", "INTEGER: -185")
	get("2", "Counter32: 4000000000")
	applyOn(s.t, s.server, printerModel)
	spec := "model: printer, intervalSeconds: 2, snmp: {address: " + s.address + ", "
	for i, login := range []string{"version: v2c, secret: v2", "version: v3, secret: v3, authProtocol: SHA256"} {
		name, offset := fmt.Sprint("printer-v", i+2), fmt.Sprint(-7-i)
		s.device(name, spec+login+"}, desired: {offset: "+offset+"}")
		s.await(name, "OK", "cold=-18.5", "pages=4000000000", "display=Toner low", "offset="+offset)
		get("4", "INTEGER: "+offset)
	}
	for name, login := range map[string]string{
		"v1": "version: v1, secret: v2", "tcp": "version: v2c, secret: v2, transport: tcp",
		"guest": "version: v3, secret: guest, authProtocol: none", "context": "version: v3, secret: office, context: printer",
	} {
		s.device("printer-"+name, spec+login+"}")
		awaitLive(s.t, s.server, "printer-"+name, "OK", "cold=-18.5", "errors=48", "noToner=1")
	}
	s.device("printer-wrong", spec+"version: v3, secret: wrong, authProtocol: SHA256}")
	s.device("printer-none", spec+"version: v2c, secret: none}")
	s.await("printer-wrong", "Silent", "?credentials")
	s.await("printer-none", "Fault", "?Secret kube-system/none")
	stop()
	s.await("printer-v3", "Silent", "cold=-18.5/bad")
	serve()
	s.await("printer-v3", "OK", "offset=0")
}

func mqttSensor(s deviceSite) {
	s.serve("mosquitto", "/usr/sbin/mosquitto", "-c", write(s.t, "listener 1883 "+s.address+"\nallow_anonymous true\nuser root\nlog_dest stdout\n"))
	publish := func(topic, message string, flags ...string) {
		s.says("", "mosquitto_pub", append([]string{"-h", s.address, "-t", topic, "-m", message}, flags...)...)
	}
	publish("shop/sensor", `{"probe": {"celsius": 1}}`, "-r")
	s.serve("commands", "/usr/bin/mosquitto_sub", "-h", s.address, "-t", "shop/sensor/level/set")
	applyOn(s.t, s.server, sensorModel+"---\n{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll}, spec: {mqtt: {url: 'mqtt://"+s.address+"'}}}")
	s.device("sensor", "model: sensor, intervalSeconds: 4, mqtt: {topic: shop/sensor}, desired: {level: 2.5}")
	s.await("sensor", "Silent", "cold=/bad", "level:pending") // the retained message proves nothing
	publish("shop/sensor", `{"probe": {"celsius": -18.25}}`)
	publish("shop/sensor/level", "1")
	awaitLive(s.t, s.server, "sensor", "OK", "cold=-18.25", "level=1", "level:unknown")
	publish("shop/sensor/level", "2.5")
	s.await("sensor", "level=2.5", "level:applied")
	s.await("sensor", "Silent", "cold=-18.25/bad")
	if got, err := os.ReadFile(filepath.Join(s.dir, "commands.log")); err != nil || string(got) != "2.5\n" {
		s.t.Errorf("the sensor got %q, %v", got, err)
	}
}

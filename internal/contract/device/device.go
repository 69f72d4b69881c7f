// Package device defines the kinds Device and DeviceModel, with the checks that the hub runs at a push and that a site
// runs before it talks to a device. manifests/devices.yaml describes the fields, and checks what a schema can express.
package device

import (
	"cmp"
	"time"

	"github.com/atollhq/atoll/internal/duration"
)

// The kinds, in the API group of SiteSettings.
const (
	Kind      = "Device"
	ModelKind = "DeviceModel"
)

// The placeholders in a Message: for the Device's topic, and for the desired value.
const (
	TopicPlaceholder = "{topic}"
	ValuePlaceholder = "{value}"
)

// MaxSeries bounds the metrics of a site's devices, which must fit one batch of telemetry beside the node's own.
const MaxSeries = 8000

// Series returns the number of metrics of a device with these properties.
func Series(properties []Property) int { return len(properties) + 2 }

// Model is the spec of a DeviceModel.
type Model struct {
	Properties []Property `json:"properties"`
}

// Property is one value of a device. Exactly one of Modbus, SNMP and MQTT is set.
type Property struct {
	Name        string    `json:"name"`
	Unit        string    `json:"unit"`
	Writable    bool      `json:"writable"`
	Minimum     Number    `json:"minimum"`
	Maximum     Number    `json:"maximum"`
	Limit       *Limit    `json:"limit"`
	Modbus      *Register `json:"modbus"`
	SNMP        *Object   `json:"snmp"`
	MQTT        *Message  `json:"mqtt"`
	WriteOnly   bool      `json:"writeOnly"`
	Offset      Number    `json:"offset"`
	Bit         *uint     `json:"bit"`
	BitCount    uint      `json:"bitCount"`
	ErrorValues []Number  `json:"errorValues"`
	States      []State   `json:"states"`
}

// State is a word that a device uses in place of a number.
type State struct {
	Text  string `json:"text"`
	Value Number `json:"value"`
}

// Limit raises an alarm when a reading has been above or below a bound for some time.
type Limit struct {
	Above Number `json:"above"`
	Below Number `json:"below"`
	For   string `json:"for"`
}

// Register locates a property in one of the four Modbus tables, by its address on the wire.
type Register struct {
	Holding   *uint16 `json:"holding"`
	Input     *uint16 `json:"input"`
	Coil      *uint16 `json:"coil"`
	Discrete  *uint16 `json:"discrete"`
	Type      string  `json:"type"`
	WordOrder string  `json:"wordOrder"`
	Scale     Number  `json:"scale"`
	ByteOrder string  `json:"byteOrder"`
	Length    int     `json:"length"`
	Block     *Block  `json:"block"`
}

// Block is a range of registers or bits that is read in one request.
type Block struct {
	Start uint16 `json:"start"`
	Count uint16 `json:"count"`
}

// Object locates a property in an SNMP agent.
type Object struct {
	OID       string `json:"oid"`
	Scale     Number `json:"scale"`
	Encoding  string `json:"encoding"`
	WriteType string `json:"writeType"`
}

// Message locates a property in a device's MQTT messages. The topics are relative to the device's.
type Message struct {
	Topic          string `json:"topic"`
	Field          string `json:"field"`
	CommandTopic   string `json:"commandTopic"`
	Scale          Number `json:"scale"`
	CommandPayload string `json:"commandPayload"`
}

// Spec is the spec of a Device. Exactly one of Modbus, SNMP and MQTT is set.
type Spec struct {
	Model             string            `json:"model"`
	IntervalSeconds   int               `json:"intervalSeconds"`
	Modbus            *Modbus           `json:"modbus"`
	SNMP              *SNMP             `json:"snmp"`
	MQTT              *MQTT             `json:"mqtt"`
	Desired           map[string]Number `json:"desired"`
	Limits            map[string]Limit  `json:"limits"`
	TimeoutSeconds    int               `json:"timeoutSeconds"`
	PauseMilliseconds int               `json:"pauseMilliseconds"`
}

// Modbus is a unit at a TCP address or on a serial port.
type Modbus struct {
	Address             string  `json:"address"`
	Serial              *Serial `json:"serial"`
	Unit                *uint8  `json:"unit"`
	Transport           string  `json:"transport"`
	Framing             string  `json:"framing"`
	ConnectDelaySeconds int     `json:"connectDelaySeconds"`
	Disconnect          bool    `json:"disconnect"`
	WriteMultiple       bool    `json:"writeMultiple"`
}

// Serial is a port with its line settings.
type Serial struct {
	Port     string `json:"port"`
	Node     string `json:"node"`
	BaudRate uint   `json:"baudRate"`
	Parity   string `json:"parity"`
	StopBits uint   `json:"stopBits"`
	DataBits uint   `json:"dataBits"`
}

// SNMP is an agent. Secret names a Secret in kube-system.
type SNMP struct {
	Address      string `json:"address"`
	Version      string `json:"version"`
	Secret       string `json:"secret"`
	AuthProtocol string `json:"authProtocol"`
	PrivProtocol string `json:"privProtocol"`
	Context      string `json:"context"`
	Transport    string `json:"transport"`
}

// MQTT is a device that publishes to the site's broker.
type MQTT struct {
	Topic string `json:"topic"`
}

// Interval returns the length of a cycle. Devices that publish by themselves usually do so far less often than others
// are polled.
func (s Spec) Interval() time.Duration {
	if s.MQTT != nil {
		return time.Duration(cmp.Or(s.IntervalSeconds, 60)) * time.Second
	}
	return time.Duration(cmp.Or(s.IntervalSeconds, 5)) * time.Second
}

// Timeout returns how long a device may take to answer.
func (s Spec) Timeout() time.Duration {
	return time.Duration(cmp.Or(s.TimeoutSeconds, 3)) * time.Second
}

// Pause returns the wait before each request.
func (s Spec) Pause() time.Duration { return time.Duration(s.PauseMilliseconds) * time.Millisecond }

// Address returns the address of a valid register in its table.
func (r Register) Address() uint16 { return *cmp.Or(r.Holding, r.Input, r.Coil, r.Discrete) }

// IsBit reports whether the value is a coil or a discrete input.
func (r Register) IsBit() bool { return r.Holding == nil && r.Input == nil }

// Layout returns the number of 16-bit words of a value, and whether the value is signed or a float.
func (r Register) Layout() (words int, signed, float bool) {
	if r.Type == "string" {
		return r.Length, true, false
	}
	name := cmp.Or(r.Type, "uint16")
	return map[string]int{"16": 1, "32": 2, "64": 4}[name[max(0, len(name)-2):]], name[0] != 'u', name[0] == 'f'
}

// Duration returns For, which is zero when absent.
func (l Limit) Duration() (time.Duration, error) { return duration.Parse(cmp.Or(l.For, "0s")) }

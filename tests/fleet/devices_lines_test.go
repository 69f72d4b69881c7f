package fleet_test

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const awkwardDevices = `apiVersion: atoll.dev/v1
kind: DeviceModel
metadata: {name: fridge}
spec:
  properties:
  - {name: door, modbus: {holding: 300}}
  - {name: temperature, limit: {above: 8}, modbus: {holding: 20, type: int16, scale: "0.1"}}
  - {name: setpoint, writable: true, modbus: {holding: 50}}
---
{apiVersion: atoll.dev/v1, kind: Device, metadata: {name: pause}, spec: {model: fridge, modbus: {address: %q, unit: 1}}}
---
{apiVersion: atoll.dev/v1, kind: Device, metadata: {name: echo}, spec: {model: fridge, modbus: {address: %q, unit: 1, framing: rtu}}}
`

// TestAwkwardModbusLines drives a fridge that needs a pause, and one behind an adapter that echoes.
func TestAwkwardModbusLines(t *testing.T) {
	tier.Soak(t, time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t), Images: []string{}})
	ctx, cancel := lab.Within(5*time.Minute, "the node")
	defer cancel()
	noError(t, l.Up(ctx))
	site, n := l.Site(1), l.Site(1).Node(1)
	applyOn(t, n, fmt.Sprintf(awkwardDevices, serveOnLAN(t, site, fridgeWithPause), serveOnLAN(t, site, fridgeWithEcho)))
	for name, outcome := range map[string]string{"pause": "applied", "echo": "failed"} {
		t.Run(name, func(t *testing.T) {
			awaitLive(t, n, name, "Alarm", "temperature=15", "door=150", "setpoint=150")
			_, err := onNode(t, n, "atoll", "kubectl", "patch", "device", name, "--type", "merge", "-p", `{"spec": {"desired": {"setpoint": 4}}}`)
			noError(t, err)
			t.Logf("%+v", awaitTwin(t, site, n, name, "setpoint:"+outcome, "temperature=15", "door=150"))
		})
	}
}

func serveOnLAN(t *testing.T, site *lab.Site, serve func(net.Conn)) (address string) {
	netns, host := routerOf(t, site)
	listener, err := netnstest.Open(netns, net.Listen, "tcp", host+":0")
	noError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() { serve(conn); _ = conn.Close() }()
		}
	}()
	return listener.Addr().String()
}

// fridgeWithPause speaks Modbus TCP, has 150 in every register, and misses a request within 100 ms of its last answer.
func fridgeWithPause(conn net.Conn) {
	var answered time.Time
	for {
		frame := make([]byte, 12)
		if _, err := io.ReadFull(conn, frame); err != nil {
			return
		}
		if time.Since(answered) < 100*time.Millisecond {
			continue
		}
		if frame[7] == 3 {
			frame = append(frame[:4], 0, 5, 1, 3, 2, 0, 150)
		}
		answered = time.Now()
		_, _ = conn.Write(frame) // the next read fails too
	}
}

// fridgeWithEcho speaks RTU, has 150 in every register, and refuses writes.
func fridgeWithEcho(conn net.Conn) {
	answers := map[byte]string{3: "\x01\x03\x02\x00\x96\x38\x2a", 6: "\x01\x86\x03\x02\x61"}
	for {
		frame := make([]byte, 8)
		if _, err := io.ReadFull(io.TeeReader(conn, conn), frame); err != nil {
			return
		}
		time.Sleep(30 * time.Millisecond)
		_, _ = io.WriteString(conn, answers[frame[1]]) // the next read fails too
	}
}

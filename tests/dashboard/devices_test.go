package dashboard_test

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/simonvetter/modbus"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/lab"
)

// fridges declares two devices at an address, of which only the first answers.
const fridges = `apiVersion: atoll.dev/v1
kind: DeviceModel
metadata: {name: fridge}
spec: {properties: [{name: temperature, unit: "<i>°C", limit: {above: 8}, modbus: {holding: 20, type: int16, scale: "0.1"}}]}
---
{apiVersion: atoll.dev/v1, kind: Device, metadata: {name: dairy}, spec: {model: fridge, intervalSeconds: 1, modbus: {address: "%[1]s:502"}}}
---
{apiVersion: atoll.dev/v1, kind: Device, metadata: {name: drinks}, spec: {model: fridge, intervalSeconds: 1, modbus: {address: "%[1]s:503"}}}
`

type warmFridge struct{ modbus.RequestHandler }

func (warmFridge) HandleHoldingRegisters(*modbus.HoldingRegistersRequest) ([]uint16, error) {
	return []uint16{125}, nil
}

// serveFridges starts a fridge on the router of a site, and returns the manifests of the site's devices.
func serveFridges(t *testing.T, site *lab.Site) string {
	pid, err := site.RouterPID()
	if err != nil {
		t.Fatal(err)
	}
	router := netip.PrefixFrom(site.Node(1).Address(), 24).Masked().Addr().Next()
	server, err := netnstest.Open(netnstest.Of(pid), func(_, at string) (*modbus.ModbusServer, error) {
		server, err := modbus.NewServer(&modbus.ServerConfiguration{URL: "tcp://" + at}, warmFridge{})
		if err != nil {
			return nil, err
		}
		return server, server.Start()
	}, "tcp", router.String()+":502")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Stop() })
	return fmt.Sprintf(fridges, router)
}

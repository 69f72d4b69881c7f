package devices

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/simonvetter/modbus"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/fake"
)

// controller is a fridge with a temperature of -18.5 and a setpoint.
type controller struct {
	modbus.RequestHandler
	setpoint, requests atomic.Int32
}

func (c *controller) HandleHoldingRegisters(r *modbus.HoldingRegistersRequest) ([]uint16, error) {
	c.requests.Add(1)
	if r.IsWrite {
		c.setpoint.Store(int32(r.Args[0]))
	}
	return []uint16{map[uint16]uint16{20: 0xff47, 21: uint16(c.setpoint.Load())}[r.Addr]}, nil
}

func startController(t *testing.T) (c *controller, address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c, address = &controller{}, l.Addr().String()
	server, err := modbus.NewServer(&modbus.ServerConfiguration{URL: "tcp://" + address}, c)
	if err = errors.Join(err, l.Close(), server.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Stop() })
	return c, address
}

func TestOnlyAConfirmedLeaderWrites(t *testing.T) {
	c, address := startController(t)
	api := fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(),
		map[schema.GroupVersionResource]string{resource("devices"): "DeviceList", resource("devicemodels"): "DeviceModelList"},
		parse(t, fridgeModel), fridge(t, address, "4", "atoll-fleet", time.Now()))
	var role, asked atomic.Int32
	var confirmed atomic.Bool
	s := New(Config{
		Node: "n1", Objects: api, Statuses: api, Log: slog.New(slog.DiscardHandler), Role: func() Role { return Role(role.Load()) },
		Others: func(context.Context) []Twin { return nil },
		Confirm: func(context.Context) error {
			if asked.Add(1); !confirmed.Load() {
				return errNotLeader
			}
			return nil
		},
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx, func() {}) }()
	await := func(what string, done func() bool) {
		t.Helper()
		for began := time.Now(); !done(); time.Sleep(20 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatalf("%s: %+v", what, s.Known())
			}
		}
	}
	shows := func(text string) func() bool {
		return func() bool { twins, _ := s.List(ctx); return strings.Contains(fmt.Sprint(twins), text) }
	}

	await("a follower's list", shows("temperature unknown"))
	if c.requests.Load() > 0 {
		t.Error("a follower talks to the device")
	}
	role.Store(int32(Leader))
	await("the reading", shows("temperature -18.5 °C"))
	await("two refused writes", func() bool { return asked.Load() >= 2 })
	role.Store(int32(Leaderless))
	before := c.requests.Load()
	await("the next cycle", func() bool { return c.requests.Load() > before })
	confirmed.Store(true)
	await("readings without quorum", func() bool { return c.requests.Load() >= before+5 })
	if c.setpoint.Load() != 0 {
		t.Error("a server without a majority has written")
	}
	role.Store(int32(Leader))
	await("the write", func() bool { return c.setpoint.Load() == 40 })
	role.Store(int32(Follower))
	await("the end of the readings", shows("temperature unknown"))

	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if _, err := s.List(t.Context()); !errors.Is(err, errNotLoaded) {
		t.Errorf("a stopped service answers with %v", err)
	}
}

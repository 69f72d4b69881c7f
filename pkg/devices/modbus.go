package devices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/big"
	"net"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/pkg/devices/modbus"
)

// modbusDriver speaks Modbus with the units on one line.
type modbusDriver struct {
	client *modbus.Client
	// answers are those of the current cycle, so the bits of a register and the values of a block share a request.
	answers map[modbus.Range]modbusAnswer
	pacer   pacer
}

type modbusAnswer struct {
	data    []byte
	at      time.Time
	err     error // the device's refusal
	silence error
}

func newModbusDriver(open func(context.Context, modbus.Line) (modbus.Port, error)) *modbusDriver {
	return &modbusDriver{client: modbus.NewClient(open), answers: map[modbus.Range]modbusAnswer{}}
}

func modbusUnit(p *plan) modbus.Unit {
	m := p.spec.Modbus
	u := modbus.Unit{
		Line:    modbus.Line{Network: cmp.Or(m.Transport, "tcp"), Address: net.JoinHostPort(splitAddress(m.Address, "502"))},
		Framing: cmp.Or(modbus.Framing(m.Framing), modbus.TCP), ID: p.unit(), WriteMultiple: m.WriteMultiple,
		Timeout: p.spec.Timeout(), Pause: p.spec.Pause(), ConnectDelay: time.Duration(m.ConnectDelaySeconds) * time.Second,
	}
	if s := m.Serial; s != nil {
		u.Framing = cmp.Or(modbus.Framing(m.Framing), modbus.RTU)
		u.Line = modbus.Line{
			Network: "serial", Address: s.Port, BaudRate: cmp.Or(s.BaudRate, 19200),
			DataBits: cmp.Or(s.DataBits, 8), StopBits: cmp.Or(s.StopBits, 1), Parity: cmp.Or(s.Parity, "even"),
		}
	}
	return u
}

func rangeOf(r device.Register) modbus.Range {
	table := modbus.DiscreteInputs
	switch {
	case r.Holding != nil:
		table = modbus.HoldingRegisters
	case r.Input != nil:
		table = modbus.InputRegisters
	case r.Coil != nil:
		table = modbus.Coils
	}
	if r.Block != nil {
		return modbus.Range{Table: table, Start: r.Block.Start, Count: r.Block.Count}
	}
	words, _, _ := r.Layout()
	return modbus.Range{Table: table, Start: r.Address(), Count: uint16(words)}
}

func (d *modbusDriver) read(ctx context.Context, p *plan, property device.Property) (sample, error) {
	asked := rangeOf(*property.Modbus)
	a, known := d.answers[asked]
	if !known {
		u := modbusUnit(p)
		a.silence = d.pacer.read(u.ID, property.Name, u.Pause, func(pause time.Duration) (time.Time, error) {
			u.Pause = pause
			a.data, a.err = d.client.Read(ctx, u, asked)
			if code, refused := errors.AsType[modbus.Exception](a.err); refused && code != modbus.NoPath && code != modbus.TargetSilent {
				return d.client.HeardAt(), nil
			}
			return d.client.HeardAt(), withoutLocalPort(a.err)
		})
		a.at = time.Now()
		d.answers[asked] = a
	}
	switch code, _ := errors.AsType[modbus.Exception](a.err); {
	case a.err == nil:
		return sampleOfRegisters(property, a.data, int(property.Modbus.Address()-asked.Start), a.at), nil
	case a.silence != nil:
		return sample{}, a.silence
	case code == modbus.IllegalAddress && property.Writable:
		a.err = fmt.Errorf("%w (addresses count from 0; set writeOnly if the register cannot be read)", a.err)
	case code == modbus.IllegalAddress:
		a.err = fmt.Errorf("%w (addresses count from 0, so 40021 is holding: 20)", a.err)
	}
	return sample{at: a.at, err: a.err}, nil
}

func (d *modbusDriver) write(ctx context.Context, p *plan, property device.Property, raw *big.Rat, consent func() error) (WriteState, error) {
	r, u := *property.Modbus, modbusUnit(p)
	u.Pause = d.pacer.beforeWrite(u.ID, u.Pause)
	err := d.client.Write(ctx, u, rangeOf(r).Table, r.Address(), encodeWords(r, raw), consent)
	if err == nil {
		return Applied, nil
	}
	switch code, _ := errors.AsType[modbus.Exception](err); code {
	case modbus.Busy, modbus.NoPath:
		return Pending, err
	case modbus.IllegalFunction, modbus.IllegalAddress, modbus.IllegalValue:
		return Failed, err
	}
	return Unknown, withoutLocalPort(err)
}

func (d *modbusDriver) endCycle(p *plan) {
	if clear(d.answers); p.spec.Modbus.Disconnect {
		d.close()
	}
}

func (d *modbusDriver) close() { d.client.Close() }

// withoutLocalPort keeps each failure from being a new text, which would be a new status and a new report.
func withoutLocalPort(err error) error {
	if failure := new(net.OpError); errors.As(err, &failure) {
		return &net.OpError{Op: failure.Op, Net: failure.Net, Addr: failure.Addr, Err: failure.Err}
	}
	return err
}

package devices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/simonvetter/modbus"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/contract/device"
)

// modbusDriver speaks Modbus TCP and RTU.
type modbusDriver struct {
	client *modbus.ModbusClient // nil while closed
	config modbus.ClientConfiguration
}

func modbusConfig(p *plan) modbus.ClientConfiguration {
	config := modbus.ClientConfiguration{URL: p.endpoint(), Timeout: answerTimeout}
	if s := p.serial(); s != nil {
		config.Speed, config.StopBits = cmp.Or(s.BaudRate, 19200), cmp.Or(s.StopBits, 1)
		config.Parity = map[string]uint{"none": modbus.PARITY_NONE, "even": modbus.PARITY_EVEN, "odd": modbus.PARITY_ODD}[cmp.Or(s.Parity, "even")]
	}
	return config
}

func (d *modbusDriver) open(ctx context.Context, p *plan) error {
	if s := p.serial(); s != nil {
		if err := checkSerialPort(s.Port); err != nil {
			return err
		}
	}
	d.config = modbusConfig(p)
	config := d.config
	config.Logger = log.New(io.Discard, "", 0) // the errors say the same
	client, err := modbus.NewClient(&config)
	if err != nil {
		return err
	}
	if p.serial() != nil {
		err = client.Open()
	} else {
		err = dial(ctx, client)
	}
	if err == nil {
		d.client = client
	}
	return err
}

// dial does not wait for the library, which takes no context and tries an unplugged device for five seconds.
func dial(ctx context.Context, client *modbus.ModbusClient) error {
	opened := make(chan error)
	go func() {
		err := client.Open()
		select {
		case opened <- err:
		case <-ctx.Done():
			_ = client.Close() // nothing was sent
		}
	}()
	select {
	case err := <-opened:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// checkSerialPort keeps a wrong path from being opened: opening /dev/watchdog, for one, would reset the node.
func checkSerialPort(path string) error {
	var stat unix.Stat_t
	if err := unix.Stat(path, &stat); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	major, minor := unix.Major(stat.Rdev), unix.Minor(stat.Rdev)
	subsystem, _ := os.Readlink(fmt.Sprintf("/sys/dev/char/%d:%d/subsystem", major, minor)) // a pty has none
	if pty := major >= 136 && major <= 143; stat.Mode&unix.S_IFMT != unix.S_IFCHR || !pty && filepath.Base(subsystem) != "tty" {
		return fmt.Errorf("%s is not a serial port", path)
	}
	return nil
}

func (d *modbusDriver) close() {
	if d.client != nil {
		_ = d.client.Close() // nothing is buffered
		d.client = nil
	}
}

func (d *modbusDriver) read(ctx context.Context, p *plan) ([]sample, error) {
	if d.config != modbusConfig(p) { // units on one line may differ in their settings
		d.close()
	}
	reused := d.client != nil
	samples, err := d.readAll(ctx, p)
	if err != nil && reused && d.client == nil && !errors.Is(err, modbus.ErrRequestTimedOut) { // devices close idle connections
		samples, err = d.readAll(ctx, p)
	}
	return samples, withoutLocalPort(err)
}

func (d *modbusDriver) readAll(ctx context.Context, p *plan) (samples []sample, err error) {
	if d.client == nil {
		if err := d.open(ctx, p); err != nil {
			return nil, err
		}
	}
	if err := d.client.SetUnitId(p.unit()); err != nil {
		return nil, err
	}
	for _, property := range p.properties {
		words, err := d.readWords(*property.Modbus)
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, modbus.ErrGWPathUnavailable), errors.Is(err, modbus.ErrGWTargetFailedToRespond):
			return samples, err
		case errors.Is(err, modbus.ErrIllegalDataAddress):
			samples = append(samples, sample{at: time.Now(), err: fmt.Errorf("%w (addresses count from 0, so 40021 is holding: 20)", err)})
		case isException(err):
			samples = append(samples, sample{at: time.Now(), err: err})
		case err != nil:
			d.close() // an RTU answer names no register, so a late one would pass for the next
			return samples, err
		default:
			s := sample{at: time.Now()}
			var raw *big.Rat
			if raw, s.err = decodeWords(*property.Modbus, words); s.err == nil {
				s.value = scaled(property, raw)
			}
			samples = append(samples, s)
		}
	}
	return samples, nil
}

// isException reports whether the device itself has refused a request.
func isException(err error) bool {
	var code modbus.Error
	return errors.As(err, &code) && slices.Contains([]modbus.Error{
		modbus.ErrIllegalFunction, modbus.ErrIllegalDataAddress, modbus.ErrIllegalDataValue, modbus.ErrServerDeviceFailure,
		modbus.ErrAcknowledge, modbus.ErrServerDeviceBusy, modbus.ErrMemoryParityError,
	}, code)
}

// withoutLocalPort keeps each failure from being a new text, which would be a new status and a new report.
func withoutLocalPort(err error) error {
	if failure := new(net.OpError); errors.As(err, &failure) {
		return &net.OpError{Op: failure.Op, Net: failure.Net, Addr: failure.Addr, Err: failure.Err}
	}
	return err
}

func (d *modbusDriver) readWords(r device.Register) ([]uint16, error) {
	words, _, _ := r.Layout()
	var bit bool
	var err error
	switch {
	case r.Holding != nil:
		return d.client.ReadRegisters(*r.Holding, uint16(words), modbus.HOLDING_REGISTER)
	case r.Input != nil:
		return d.client.ReadRegisters(*r.Input, uint16(words), modbus.INPUT_REGISTER)
	case r.Coil != nil:
		bit, err = d.client.ReadCoil(*r.Coil)
	default:
		bit, err = d.client.ReadDiscreteInput(*r.Discrete)
	}
	if bit {
		return []uint16{1}, err
	}
	return []uint16{0}, err
}

func (d *modbusDriver) write(_ context.Context, _ *plan, p device.Property, raw *big.Rat) (err error) {
	switch r, words := p.Modbus, encodeWords(*p.Modbus, raw); {
	case d.client == nil: // dialling could outlast this node's right to write
		return errors.New("the connection was lost")
	case r.Coil != nil:
		err = d.client.WriteCoil(*r.Coil, words[0] != 0)
	case len(words) == 1:
		err = d.client.WriteRegister(*r.Holding, words[0])
	default:
		err = d.client.WriteRegisters(*r.Holding, words) // in one request, so that the device never has half a value
	}
	if err != nil && !isException(err) {
		d.close()
	}
	return withoutLocalPort(err)
}

// decodeWords returns the number in a register's words.
func decodeWords(r device.Register, words []uint16) (*big.Rat, error) {
	var bits uint64
	for i, word := range words {
		if r.WordOrder == "lowFirst" {
			word = words[len(words)-1-i]
		}
		bits = bits<<16 | uint64(word)
	}
	switch size, signed, float := r.Layout(); {
	case float && size == 2:
		return ratOfFloat(float64(math.Float32frombits(uint32(bits))), 32)
	case float:
		return ratOfFloat(math.Float64frombits(bits), 64)
	case signed:
		unused := 64 - 16*size
		return big.NewRat(int64(bits<<unused)>>unused, 1), nil
	}
	return new(big.Rat).SetUint64(bits), nil
}

// ratOfFloat takes the shortest decimal that stands for the float, so that 4.1 does not become 4.099999904633.
func ratOfFloat(f float64, bits int) (*big.Rat, error) {
	if math.Abs(f) < 1e-30 {
		return new(big.Rat), nil
	}
	text := strconv.FormatFloat(f, 'e', -1, bits)
	if math.IsNaN(f) || math.Abs(f) > 1e30 {
		return nil, fmt.Errorf("the device reports %s", text)
	}
	return device.Number(text).Rat(), nil
}

// encodeWords returns the words for a number from Property.Raw.
func encodeWords(r device.Register, raw *big.Rat) []uint16 {
	var bits uint64
	size, signed, float := r.Layout()
	switch {
	case float && size == 2:
		f, _ := raw.Float32()
		bits = uint64(math.Float32bits(f))
	case float:
		f, _ := raw.Float64()
		bits = math.Float64bits(f)
	case signed:
		bits = uint64(raw.Num().Int64())
	default:
		bits = raw.Num().Uint64()
	}
	words := make([]uint16, size)
	for i := range words {
		words[i] = uint16(bits >> (16 * i))
	}
	if r.WordOrder != "lowFirst" {
		slices.Reverse(words)
	}
	return words
}

package devices

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net"
	"path"
	"strconv"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"github.com/gosnmp/gosnmp"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/mqtt"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/devices/modbus"
)

// access is a request as a simulated device sees it.
type access struct {
	address, nth    int // nth counts the reads, or the writes, of the address from 1
	write           bool
	unit, function  byte
	connected, idle time.Duration
}

// reaction is a device's departure from answering at once.
type reaction struct {
	delay                time.Duration
	ignore, mute, hangUp bool // mute acts without answering; hangUp follows the answer
	refuse               modbus.Exception
	revertAfter          time.Duration // of a write
}

// simulator is a device that speaks each protocol over pipes, so that the real drivers run on synctest's clock.
type simulator struct {
	echo bool // the adapter returns each request

	mu                   sync.Mutex
	react                func(access) reaction
	values               map[int]any // int or string; otherwise an address holds its own number
	reads, writes        map[int]int
	executed, dials      int
	dialledAt, requestAt time.Time
	payload              string // of the last MQTT command
}

// handle returns the value at an address, after writing value if that is not nil.
func (s *simulator) handle(a access, value any) (any, reaction) {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := s.reads
	if a.write = value != nil; a.write {
		counts = s.writes
	}
	counts[a.address]++
	a.nth, a.connected, a.idle, s.requestAt = counts[a.address], time.Since(s.dialledAt), time.Since(s.requestAt), time.Now()
	var r reaction
	if s.react != nil {
		r = s.react(a)
	}
	if a.write && !r.ignore && r.refuse == 0 {
		s.executed++
		if s.values[a.address] = value; r.revertAfter > 0 {
			time.AfterFunc(r.revertAfter, func() { s.set(a.address, a.address) })
		}
	}
	if value = s.values[a.address]; value == nil {
		value = a.address
	}
	return value, r
}

func (s *simulator) reactWith(react func(access) reaction) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.react = react
}

func (s *simulator) set(address int, value any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values[address] = value
}

// serve answers requests one after another, and queues those that arrive meanwhile.
func (s *simulator) serve(ctx context.Context, answer func([]byte) ([]byte, reaction)) net.Conn {
	s.mu.Lock()
	s.dials, s.dialledAt = s.dials+1, time.Now()
	s.mu.Unlock()
	client, conn := net.Pipe()
	requests := make(chan []byte, 100)
	go func() {
		defer close(requests)
		for {
			buffer := make([]byte, 256)
			n, err := conn.Read(buffer)
			if err != nil {
				return
			}
			requests <- buffer[:n]
		}
	}()
	go func() {
		for request := range requests {
			if s.echo {
				_, _ = conn.Write(request) // the client may have gone
			}
			data, r := answer(request)
			if retry.Sleep(ctx, r.delay+20*time.Millisecond) && !r.ignore && !r.mute {
				_, _ = conn.Write(data) // the client may have gone
			}
			if r.hangUp {
				_ = conn.Close()
				return
			}
		}
	}()
	return client
}

func (s *simulator) answerModbus(framing modbus.Framing, frame []byte) ([]byte, reaction) {
	word := binary.BigEndian.Uint16
	id := word(frame)
	switch framing {
	case modbus.TCP:
		frame = frame[6:]
	case modbus.ASCII:
		frame = checktest.Must(hex.DecodeString(string(frame[1 : len(frame)-2])))
	}
	a := access{unit: frame[0], function: frame[1], address: int(word(frame[2:]))}
	var value any
	if at, writes := map[byte]int{6: 4, 16: 7}[a.function]; writes {
		value = int(word(frame[at:]))
	}
	value, r := s.handle(a, value)
	pdu := frame[1:6]
	if r.refuse != 0 {
		pdu = []byte{a.function | 0x80, byte(r.refuse)}
	} else if a.function == 3 {
		data := make([]byte, 2*word(frame[4:]))
		switch v := value.(type) {
		case string:
			copy(data, v)
		case int:
			for i := range len(data) / 2 {
				binary.BigEndian.PutUint16(data[2*i:], uint16(v+i))
			}
		}
		pdu = append([]byte{3, byte(len(data))}, data...)
	}
	return framing.Wrap(id, a.unit, pdu), r
}

func (s *simulator) answerSNMP(request []byte) ([]byte, reaction) {
	packet := checktest.Must(new(gosnmp.GoSNMP).SnmpDecodePacket(request))
	v := &packet.Variables[0]
	value, r := s.handle(access{address: checktest.Must(strconv.Atoi(path.Ext(v.Name)[1:]))}, v.Value)
	packet.PDUType, v.Type, v.Value = gosnmp.GetResponse, gosnmp.Integer, value
	if _, text := value.(string); text {
		v.Type = gosnmp.OctetString
	}
	if r.refuse != 0 {
		packet.Error = gosnmp.NoSuchName
	}
	return checktest.Must(packet.MarshalMsg()), r
}

// serveMQTT is a broker whose device publishes each address every five seconds.
func (s *simulator) serveMQTT(ctx context.Context, conn net.Conn) {
	accessOf := func(topic string) access { return access{address: checktest.Must(strconv.Atoi(path.Base(topic)))} }
	out := make(chan packets.Packet, 1000)
	go func() {
		for ctx.Err() == nil {
			select {
			case p := <-out:
				_, _ = p.WriteTo(conn) // the client may have gone
			case <-ctx.Done():
			}
		}
	}()
	for packet, err := packets.ReadPacket(conn); err == nil; packet, err = packets.ReadPacket(conn) {
		switch p := packet.Content.(type) {
		case *packets.Connect:
			out <- &packets.Connack{Properties: &packets.Properties{}}
		case *packets.Publish:
			s.payload = p.Topic + " " + string(p.Payload)
			s.handle(accessOf(p.Topic), string(p.Payload))
		case *packets.Subscribe:
			topic := p.Subscriptions[0].Topic
			if _, r := s.handle(accessOf(topic), nil); r.refuse != 0 {
				out <- &packets.Suback{PacketID: p.PacketID, Reasons: []byte{packets.SubackNotauthorized}, Properties: &packets.Properties{}}
				continue
			}
			out <- &packets.Suback{PacketID: p.PacketID, Reasons: []byte{0}, Properties: &packets.Properties{}}
			go func() {
				for range loop.NowAndEvery(ctx, 5*time.Second) {
					if value, r := s.handle(accessOf(topic), nil); retry.Sleep(ctx, r.delay+20*time.Millisecond) && !r.ignore {
						out <- &packets.Publish{Topic: topic, Payload: fmt.Append(nil, value), Properties: &packets.Properties{}}
					}
				}
			}()
		}
	}
}

type pipedMQTT struct {
	*mqttDriver
	stop func()
}

func (d pipedMQTT) close() { d.stop() }

// driverFor returns the product's driver, connected to the simulator.
func (s *simulator) driverFor(ctx context.Context, cfg Config, p *plan) driver {
	switch d := cfg.driverFor(p).(type) {
	case *snmpDriver:
		d.connect = func(c *gosnmp.GoSNMP) error {
			if err := c.Connect(); err != nil { // initialises the client, and sends nothing
				return err
			}
			socket := c.Conn
			c.Conn = s.serve(ctx, s.answerSNMP)
			return socket.Close()
		}
		return d
	case *mqttDriver:
		ctx, cancel := context.WithCancel(ctx)
		conn, broker := net.Pipe()
		go s.serveMQTT(ctx, broker)
		client := paho.NewClient(paho.ClientConfig{Conn: conn})
		client.AddOnPublishReceived(func(r paho.PublishReceived) (bool, error) {
			d.receive(r.Packet.Topic, r.Packet.Payload, time.Now())
			return true, nil
		})
		checktest.Must(client.Connect(ctx, &paho.Connect{CleanStart: true}))
		d.conn, d.accepted = &mqtt.Conn{Client: client}, map[string]bool{}
		return pipedMQTT{d, func() { cancel(); _ = conn.Close() }}
	}
	return newModbusDriver(func(context.Context, modbus.Line) (modbus.Port, error) {
		return s.serve(ctx, func(frame []byte) ([]byte, reaction) { return s.answerModbus(modbusUnit(p).Framing, frame) }), nil
	})
}

package devices

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/mqtt"
)

const brokerTimeout = 5 * time.Second

var errNotAllowed = errors.New("the broker refuses the subscription")

// mqttDriver follows the topics of all MQTT devices over one connection to the site's broker.
type mqttDriver struct {
	broker func() settings.Broker

	conn     *mqtt.Conn // nil while closed
	dialled  settings.Broker
	accepted map[string]bool // the topics of conn

	mu     sync.Mutex
	latest map[string]map[string]sample // by topic and field; values are not scaled yet
}

func topicOf(p *plan, below string) string {
	if below == "" {
		return p.spec.MQTT.Topic
	} else if strings.Contains(below, device.TopicPlaceholder) {
		return strings.ReplaceAll(below, device.TopicPlaceholder, p.spec.MQTT.Topic)
	}
	return strings.TrimSuffix(p.spec.MQTT.Topic, "/") + "/" + strings.TrimPrefix(below, "/")
}

func (d *mqttDriver) close() {
	if d.conn != nil {
		d.conn.Close()
		d.conn = nil
	}
}

func (d *mqttDriver) connect(ctx context.Context) (err error) {
	broker := d.broker()
	if d.conn != nil && broker == d.dialled {
		select {
		case <-d.conn.Done():
		default:
			return nil
		}
	}
	if d.close(); broker.URL == "" {
		return setupError{errors.New("the site has no broker; set spec.mqtt in the SiteSettings")}
	}
	d.dialled, d.accepted = broker, map[string]bool{}
	d.conn, err = mqtt.Dial(ctx, mqtt.Config{
		Broker: broker, ClientID: "atoll-devices-" + rand.Text()[:8],
		Receive: func(_ *mqtt.Conn, m *paho.Publish) { d.receive(m.Topic, m.Payload, time.Now()) },
	})
	return err
}

// subscribe asks for no retained message: its age is unknown, and its sender may have been dead for days. Nor must
// this client's own command pass for a reading, where a device has one topic for both.
func (d *mqttDriver) subscribe(ctx context.Context, topic string) error {
	if d.accepted[topic] {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, brokerTimeout)
	defer cancel()
	options := paho.SubscribeOptions{Topic: topic, RetainHandling: 2, NoLocal: !strings.HasPrefix(topic, "$share/")}
	if ack, err := d.conn.Client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{options}}); err != nil && ack != nil {
		return fmt.Errorf("%w to %s; check its access rules", errNotAllowed, topic)
	} else if err != nil {
		return fmt.Errorf("subscribe to %s: %w", topic, err)
	}
	d.accepted[topic] = true
	return nil
}

// receive leaves the fields that a message lacks as they are, because devices also send only what has changed.
func (d *mqttDriver) receive(topic string, payload []byte, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for field, old := range d.latest[topic] {
		value, err := fieldOf(payload, field)
		if !errors.Is(err, errNoField) || old.at.IsZero() || old.err != nil {
			d.latest[topic][field] = sample{value, at, err}
		}
	}
}

func (d *mqttDriver) read(ctx context.Context, p *plan, property device.Property) (sample, error) {
	if err := d.connect(ctx); err != nil {
		return sample{}, err
	}
	topic := topicOf(p, property.MQTT.Topic)
	s := d.follow(topic, property.MQTT.Field)
	if err := d.subscribe(ctx, topic); errors.Is(err, errNotAllowed) {
		return sample{at: time.Now(), err: err}, nil
	} else if err != nil {
		return sample{}, err
	}
	if s.err == nil && !s.at.IsZero() {
		s = sampleOfText(property, s.value, s.at)
	}
	return s, nil
}

func (*mqttDriver) endCycle(*plan) {}

// follow returns the last sample of a field, and has receive look for the field from now on.
func (d *mqttDriver) follow(topic, field string) sample {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.latest[topic] == nil {
		d.latest[topic] = map[string]sample{}
	}
	s := d.latest[topic][field]
	d.latest[topic][field] = s
	return s
}

// write publishes without retaining, at QoS 0 and with an expiry, so that no broker keeps the command for a device that
// is switched off, or delivers it twice. Only the device's next message can confirm the command.
func (d *mqttDriver) write(ctx context.Context, p *plan, property device.Property, raw *big.Rat, consent func() error) (WriteState, error) {
	if err := d.connect(ctx); err != nil {
		return Pending, err
	}
	if err := consent(); err != nil {
		return Pending, err
	}
	payload := strings.ReplaceAll(cmp.Or(property.MQTT.CommandPayload, device.ValuePlaceholder), device.ValuePlaceholder, textOf(property, raw))
	ctx, cancel := context.WithTimeout(ctx, brokerTimeout)
	defer cancel()
	_, err := d.conn.Publish(ctx, &paho.Publish{
		Topic: topicOf(p, property.MQTT.CommandTopic), Payload: []byte(payload),
		Properties: &paho.PublishProperties{MessageExpiry: new(uint32(10))},
	})
	return Unknown, err
}

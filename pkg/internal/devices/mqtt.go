package devices

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/mqtt"
)

const maxMessageBytes = 64 << 10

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
		return errors.New("the site has no broker; set spec.mqtt in the SiteSettings")
	}
	d.dialled, d.accepted = broker, map[string]bool{}
	d.conn, err = mqtt.Dial(ctx, mqtt.Config{
		Broker: broker, ClientID: "atoll-devices-" + rand.Text()[:8],
		Receive: func(_ *mqtt.Conn, m *paho.Publish) { d.receive(m.Topic, m.Payload, time.Now()) },
	})
	return err
}

// subscribe asks for no retained message: its age is unknown, and its sender may have been dead for days.
func (d *mqttDriver) subscribe(ctx context.Context, topic string) error {
	if d.accepted[topic] {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*answerTimeout)
	defer cancel()
	if _, err := d.conn.Client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: topic, RetainHandling: 2}}}); err != nil {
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

var errNoField = errors.New("the message lacks the field")

// fieldOf returns a value from a JSON message, or the whole message without a field. Booleans, on and off become
// 1 and 0.
func fieldOf(payload []byte, field string) (string, error) {
	if len(payload) > maxMessageBytes {
		return "", errors.New("the message is larger than 64 KiB")
	}
	if field != "" && !json.Valid(payload) {
		return "", errors.New("the message is not JSON")
	}
	for key := range strings.FieldsFuncSeq(field, func(r rune) bool { return strings.ContainsRune(".[]", r) }) {
		if payload = member(payload, key); payload == nil {
			return "", fmt.Errorf("%w %s", errNoField, field)
		}
	}
	text := strings.TrimSpace(string(payload))
	if text == "null" {
		return "", errors.New("the value is null")
	}
	var quoted string
	if json.Unmarshal(payload, &quoted) == nil {
		text = quoted
	}
	return cmp.Or(map[string]string{"true": "1", "false": "0", "on": "1", "off": "0"}[strings.ToLower(text)], text), nil
}

// member returns the value of a key in a JSON object, or of an index in an array, or nil.
func member(value []byte, key string) json.RawMessage {
	var array []json.RawMessage
	if i, err := strconv.ParseUint(key, 10, 16); err == nil && json.Unmarshal(value, &array) == nil && int(i) < len(array) {
		return array[i]
	}
	var object map[string]json.RawMessage
	if json.Unmarshal(value, &object) != nil {
		return nil
	}
	return object[key]
}

func (d *mqttDriver) read(ctx context.Context, p *plan) (samples []sample, err error) {
	if err := d.connect(ctx); err != nil {
		return nil, err
	}
	for _, property := range p.properties {
		topic := topicOf(p, property.MQTT.Topic)
		s := d.follow(topic, property.MQTT.Field)
		if err := d.subscribe(ctx, topic); err != nil {
			return nil, err
		}
		if s.err == nil && !s.at.IsZero() {
			s = sampleOfText(property, s.value, s.at)
		}
		samples = append(samples, s)
	}
	return samples, nil
}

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
// is switched off.
func (d *mqttDriver) write(ctx context.Context, p *plan, property device.Property, raw *big.Rat) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, err := d.conn.Publish(ctx, &paho.Publish{
		Topic: topicOf(p, property.MQTT.CommandTopic), Payload: []byte(device.Format(raw)),
		Properties: &paho.PublishProperties{MessageExpiry: new(uint32(10))},
	})
	return err
}

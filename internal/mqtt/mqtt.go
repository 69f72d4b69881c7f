// Package mqtt is the MQTT 5 client of the node and the hub. Subscriptions and publications use QoS 1.
package mqtt

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/retry"
)

// Window is the number of messages that a broker may send before it waits for an acknowledgement.
const Window = 250

// Config describes a connection.
type Config struct {
	Broker settings.Broker
	// ClientID names the session. A broker closes the older of two connections with one ID.
	ClientID string
	// Persist is how long the broker keeps the session and queues its messages after a disconnection. With zero, the
	// session starts clean and messages are acknowledged automatically; otherwise the receiver calls Conn.Ack.
	Persist time.Duration
	// Receive gets the messages in order. While Receive blocks, so may Subscribe and Publish.
	Receive func(*Conn, *paho.Publish)
}

// Conn is one connection. Publish, Ack and Done are those of paho.Client.
type Conn struct {
	*paho.Client
	Connack *paho.Connack
	socket  net.Conn
}

// Dial connects and logs in. The caller closes the connection.
func Dial(ctx context.Context, cfg Config) (*Conn, error) {
	address, useTLS, err := cfg.Broker.Address()
	if err != nil {
		return nil, fmt.Errorf("the broker's URL %w", err)
	}
	dial := new(net.Dialer).DialContext
	if useTLS {
		config := &tls.Config{ServerName: cfg.Broker.ServerName, MinVersion: tls.VersionTLS12}
		if cfg.Broker.CA != "" {
			config.RootCAs = x509.NewCertPool()
			config.RootCAs.AppendCertsFromPEM([]byte(cfg.Broker.CA))
		}
		dial = (&tls.Dialer{Config: config}).DialContext
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	c, login := &Conn{}, cfg.Broker.Login
	if c.socket, err = dial(ctx, "tcp", address); err != nil {
		return nil, fmt.Errorf("connect to the broker %s: %w", address, err)
	}
	c.Client = paho.NewClient(paho.ClientConfig{
		Conn: packets.NewThreadSafeConn(c.socket), EnableManualAcknowledgment: cfg.Persist > 0,
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(r paho.PublishReceived) (bool, error) {
			if cfg.Receive != nil {
				cfg.Receive(c, r.Packet)
			}
			return true, nil
		}},
	})
	c.Connack, err = c.Connect(ctx, &paho.Connect{
		ClientID: cfg.ClientID, KeepAlive: 10, CleanStart: cfg.Persist == 0,
		Username: login.Username, UsernameFlag: login.Username != "",
		Password: []byte(login.Password), PasswordFlag: login.Password != "",
		Properties: &paho.ConnectProperties{
			SessionExpiryInterval: new(uint32(cfg.Persist.Seconds())), ReceiveMaximum: new(uint16(Window)),
		},
	})
	switch ack := c.Connack; {
	case err == nil:
		return c, nil
	case ack != nil && (ack.ReasonCode == packets.ConnackBadUsernameOrPassword || ack.ReasonCode == packets.ConnackNotAuthorized):
		return nil, fmt.Errorf("the broker %s refuses the login of user %q", address, login.Username)
	}
	return nil, fmt.Errorf("start an MQTT 5 session with the broker %s: %w", address, err)
}

// Close disconnects, and returns after the last call of Config.Receive.
func (c *Conn) Close() {
	_ = c.socket.SetDeadline(time.Now().Add(time.Second)) // a broker that has stopped reading must not block the caller
	_ = c.Disconnect(&paho.Disconnect{})
}

// Subscribe adds a topic filter. The broker sends retained messages only if the session did not have the filter.
func (c *Conn) Subscribe(ctx context.Context, filter string) error {
	options := paho.SubscribeOptions{Topic: filter, QoS: 1, RetainHandling: 1, RetainAsPublished: true}
	ack, err := c.Client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{options}})
	if ack != nil && len(ack.Reasons) == 1 && ack.Reasons[0] != packets.SubackGrantedQoS1 {
		return fmt.Errorf("the broker refuses the subscription to %q at QoS 1, with reason %#x", filter, ack.Reasons[0])
	} else if err != nil {
		return fmt.Errorf("subscribe to %q: %w", filter, err)
	}
	return nil
}

// Maintain reconnects until ctx ends. It calls use with each connection, and a context that ends with the connection.
// When use returns, the connection is closed. failed gets the reason for each reconnection.
func Maintain(ctx context.Context, cfg Config, use func(context.Context, *Conn) error, failed func(error)) {
	for backoff := (retry.Backoff{First: 500 * time.Millisecond, Max: 5 * time.Second}); ctx.Err() == nil; backoff.Wait(ctx) {
		c, err := Dial(ctx, cfg)
		if err == nil {
			connected, cancel := context.WithCancel(ctx)
			go func() { <-c.Done(); cancel() }()
			if err = use(connected, c); err == nil {
				backoff.Reset()
			}
			c.Close()
		}
		if ctx.Err() == nil {
			failed(cmp.Or(err, errors.New("the connection to the broker was lost")))
		}
	}
}

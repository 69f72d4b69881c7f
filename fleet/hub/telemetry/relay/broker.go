package relay

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/mqtt"
	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
)

// redialAfter keeps a fleet's retries from becoming as many attempts to log in.
const redialAfter = time.Second

// BrokerFlags are the hub's flags --mqtt-url, --mqtt-username, --mqtt-password-file and --mqtt-ca-file.
type BrokerFlags struct{ URL, Username, PasswordFile, CAFile string }

// Broker is the MQTT broker beside the hub. All sites share one connection, which is made when a message needs it.
type Broker struct {
	flags BrokerFlags

	mu       sync.Mutex
	conn     *mqtt.Conn
	err      error // of the last attempt to connect
	failedAt time.Time
}

// NewBroker checks the flags and their files. The result is nil if all flags are empty.
func NewBroker(flags BrokerFlags) (*Broker, error) {
	if flags == (BrokerFlags{}) {
		return nil, nil
	}
	switch _, useTLS, err := (settings.Broker{URL: flags.URL}).Address(); {
	case err != nil:
		return nil, remedy.Wrap(fmt.Errorf("--mqtt-url %w", err), "pass the login as --mqtt-username and --mqtt-password-file")
	case (flags.Username == "") != (flags.PasswordFile == ""):
		return nil, remedy.Wrap(errors.New("the broker's login is incomplete"), "pass both --mqtt-username and --mqtt-password-file")
	case flags.CAFile != "" && !useTLS:
		return nil, remedy.Wrap(errors.New("--mqtt-ca-file has no effect without TLS"), "begin --mqtt-url with mqtts://")
	}
	_, err := flags.read()
	return &Broker{flags: flags}, err
}

// read runs before each connection, so a rotated password or CA needs no restart.
func (f BrokerFlags) read() (settings.Broker, error) {
	b := settings.Broker{URL: f.URL, Login: settings.Credentials{Username: f.Username}}
	if f.PasswordFile != "" {
		data, err := os.ReadFile(f.PasswordFile)
		if err != nil {
			return b, fmt.Errorf("read --mqtt-password-file: %w", err)
		}
		b.Login.Password = strings.TrimRight(string(plaintext.Decode(data)), "\n")
		if b.Login.Password == "" || strings.ContainsAny(b.Login.Password, "\n\x00") {
			return b, remedy.Wrap(errors.New("--mqtt-password-file is not one line of text"), "write only the password into the file, in UTF-8")
		}
	}
	if f.CAFile != "" {
		data, err := os.ReadFile(f.CAFile)
		if err != nil {
			return b, fmt.Errorf("read --mqtt-ca-file: %w", err)
		}
		if b.CA = string(data); !x509.NewCertPool().AppendCertsFromPEM(data) {
			return b, remedy.Wrap(errors.New("--mqtt-ca-file holds no certificate"), "write the broker's CA into the file, in PEM")
		}
	}
	return b, nil
}

func (b *Broker) connect(ctx context.Context) (*mqtt.Conn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.conn != nil {
		select {
		case <-b.conn.Done():
			b.conn = nil
		default:
			return b.conn, nil
		}
	}
	if b.err != nil && time.Since(b.failedAt) < redialAfter {
		return nil, b.err
	}
	broker, err := b.flags.read()
	if err == nil {
		// A random ID, because replicas of the hub would otherwise close each other's connections.
		b.conn, err = mqtt.Dial(ctx, mqtt.Config{Broker: broker, ClientID: "atoll-hub-" + rand.Text()[:12]})
	}
	b.err, b.failedAt = err, time.Now()
	return b.conn, err
}

package relay_test

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/telemetry/relay"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
)

// brokers is the path from a site's mosquitto, through the forwarders and the relay, to the mosquitto beside the hub.
type brokers struct {
	telemetrytest.Mosquitto
	t            *testing.T
	site, office netip.AddrPort
	siteBroker   *telemetrytest.Process
	forwarders   *telemetrytest.Forwarders
	relay        atomic.Pointer[relay.Relay]
	arrived      func() []telemetrytest.Forwarded
	// With forget, the hub publishes a batch and restarts before it answers.
	cut, forget atomic.Bool
	flags       relay.BrokerFlags
}

func listener(at netip.AddrPort) string {
	return fmt.Sprintf("listener %d %s\nallow_anonymous true\n", at.Port(), at.Addr())
}

func clientArgs(at netip.AddrPort) []string {
	return []string{"-h", at.Addr().String(), "-p", strconv.Itoa(int(at.Port()))}
}

// newBrokers starts the broker beside the hub with further lines of configuration. The site's broker does not run yet.
func newBrokers(t *testing.T, officeConfig string) *brokers {
	t.Parallel()
	b := &brokers{Mosquitto: telemetrytest.FindMosquitto(t), t: t, site: porttest.Reserve(t), office: porttest.Reserve(t)}
	b.Broker(listener(b.office) + officeConfig)
	b.arrived = b.Collect(clientArgs(b.office)...)
	b.flags = relay.BrokerFlags{URL: "mqtt://" + b.office.String()}
	b.startHub(b.flags)
	b.forwarders = telemetrytest.StartForwarders(t, ship.Hub{
		Transport: b, URL: "http://hub/", Online: func() bool { return !b.cut.Load() }, BytesPerSecond: func() int64 { return 0 },
	})
	return b
}

func newRelay(flags relay.BrokerFlags) *relay.Relay {
	broker := checktest.Must(relay.NewBroker(flags))
	return relay.New(relay.Config{Broker: broker, Now: time.Now, Log: slog.New(slog.DiscardHandler)})
}

func (b *brokers) startHub(flags relay.BrokerFlags) { b.relay.Store(newRelay(flags)) }

func (b *brokers) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	b.relay.Load().ServeSite(w, r, "store-1")
	if b.forget.Swap(false) {
		b.startHub(b.flags)
		return nil, io.ErrUnexpectedEOF
	}
	return w.Result(), nil
}

func (b *brokers) startSiteBroker(config string) {
	b.siteBroker = b.Broker(listener(b.site) + "log_type all\n" + config)
}

// forward sets the topics, and returns when the broker has logged the subscription to the last one.
func (b *brokers) forward(f settings.MQTTForward) {
	b.t.Helper()
	line := "atoll-forwarder 1 " + f.Topics[len(f.Topics)-1] + "\n"
	before := strings.Count(b.siteBroker.Output(), line)
	b.forwarders.Set(settings.Broker{URL: "mqtt://" + b.site.String()}, f)
	checktest.Eventually(b.t, "the subscription", func() bool { return strings.Count(b.siteBroker.Output(), line) > before })
}

func topics(filters ...string) settings.MQTTForward { return settings.MQTTForward{Topics: filters} }

func (b *brokers) publish(topic, input string, args ...string) {
	b.t.Helper()
	cmd := b.Command(b.t.Context(), "mosquitto_pub", slices.Concat(clientArgs(b.site), []string{"-q", "1", "-t", topic}, args)...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		b.t.Fatalf("mosquitto_pub: %v: %s", err, out)
	}
}

func numbers(from, to int) (all []string) {
	for i := from; i <= to; i++ {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

func (b *brokers) publishNumbers(topic string, from, to int) {
	b.t.Helper()
	b.publish(topic, strings.Join(numbers(from, to), "\n")+"\n", "-l")
}

// await returns everything that has arrived, once that includes a payload.
func (b *brokers) await(payload string) (payloads []string) {
	b.t.Helper()
	checktest.Eventually(b.t, "message "+payload, func() bool {
		payloads = nil
		for _, m := range b.arrived() {
			payloads = append(payloads, m.Payload)
		}
		return slices.Contains(payloads, payload)
	})
	return payloads
}

// awaitStatus waits for a text, or for no problem at all.
func (b *brokers) awaitStatus(text string) {
	b.t.Helper()
	defer func() { b.t.Log(b.forwarders.Status()) }()
	checktest.Eventually(b.t, "the status "+text, func() bool {
		status := b.forwarders.Status()
		return strings.Contains(status, text) && (text != "" || status == "")
	})
}

// awaitAcknowledged waits until the site's broker has logged that many acknowledgements of the forwarder.
func (b *brokers) awaitAcknowledged(count int) {
	b.t.Helper()
	checktest.Eventually(b.t, "acknowledgements", func() bool {
		return strings.Count(b.siteBroker.Output(), "Received PUBACK from atoll-forwarder") >= count
	})
}

func TestMessagesSurviveACutAndAChangeOfLeader(t *testing.T) {
	b := newBrokers(t, "")
	b.startSiteBroker("")
	b.forward(topics("sales/#"))
	b.cut.Store(true)
	b.publishNumbers("sales/1", 1, 1000)
	b.awaitAcknowledged(1000)
	b.forwarders.Lead("nobody")
	checktest.Eventually(t, "the disconnection", func() bool {
		return strings.Contains(b.siteBroker.Output(), "Received DISCONNECT from atoll-forwarder")
	})
	b.publishNumbers("sales/1", 1001, 3000) // more than mosquitto sends without an acknowledgement
	b.publish("private", "unlisted", "-s")
	b.forwarders.Lead("n2")
	b.awaitAcknowledged(3000)
	b.forget.Store(true)
	b.cut.Store(false)
	b.await("1000")
	b.await("3000")
	checktest.Eventually(t, "the repeated batch", func() bool { return b.relay.Load().Counts()["mqtt"].Forwarded == 3000 })
	b.publish("sales/1", "3001", "-s")
	b.await("3001")

	var unique []string
	seen := map[string]bool{}
	for _, m := range b.arrived() {
		if m.Topic != "sites/store-1/sales/1" {
			t.Fatalf("arrived: %+v", m)
		}
		if !seen[m.ID] {
			seen[m.ID], unique = true, append(unique, m.Payload)
		}
	}
	if len(b.arrived()) == len(unique) {
		t.Error("no batch was repeated")
	}
	// Order holds for the messages of each leader.
	ofFirst := func(payload string) bool { return checktest.Must(strconv.Atoi(payload)) <= 1000 }
	first := slices.DeleteFunc(slices.Clone(unique), func(p string) bool { return !ofFirst(p) })
	if second := slices.DeleteFunc(unique, ofFirst); !slices.Equal(first, numbers(1, 1000)) || !slices.Equal(second, numbers(1001, 3001)) {
		t.Errorf("without repeats, %d and %d messages arrived, or their order changed", len(first), len(second))
	}
	b.awaitStatus("")
}

func TestMessagesStayInTheBrokerWhileTheDiskFails(t *testing.T) {
	b := newBrokers(t, "")
	b.startSiteBroker("")
	obstacle := filepath.Join(b.forwarders.Dir, "n1")
	checktest.NoError(t, os.WriteFile(obstacle, nil, 0o600))
	b.forward(topics("#"))
	b.publishNumbers("a", 1, 600)
	b.awaitStatus("cannot be stored")
	if strings.Contains(b.siteBroker.Output(), "Received PUBACK from atoll-forwarder") {
		t.Error("a message was acknowledged that is not in the spool")
	}
	checktest.NoError(t, os.Remove(obstacle))
	if got := b.await("600"); !slices.Equal(got, numbers(1, 600)) {
		t.Errorf("arrived: %v", got)
	}
	b.awaitStatus("")
}

func TestChangedTopics(t *testing.T) {
	b := newBrokers(t, "")
	b.startSiteBroker("")
	b.publish("a/b", "retained", "-s", "-r")
	b.forward(topics("a/+", "old/#"))
	b.await("retained")
	b.forward(topics("a/+", "new/#"))
	checktest.Eventually(t, "the end of old/#", func() bool { return strings.Contains(b.siteBroker.Output(), "Sending UNSUBACK") })
	b.publish("old", "removed", "-s")
	b.publish("new", "added", "-s")
	if got := b.await("added"); !slices.Equal(got, []string{"retained", "added"}) {
		t.Errorf("arrived: %v", got)
	}
	late := b.Command(t.Context(), "mosquitto_sub", append(clientArgs(b.office), "-t", "#", "-v", "-C", "1", "-W", "30")...)
	if out, err := late.Output(); err != nil || string(out) != "sites/store-1/a/b retained\n" {
		t.Errorf("a late subscriber gets %q, %v", out, err)
	}

	b.forwarders.Set(settings.Broker{}, topics())
	checktest.Eventually(t, "a clean start", func() bool { return strings.Contains(b.siteBroker.Output(), "as atoll-forwarder (p5, c1") })
}

func TestDropsAreCounted(t *testing.T) {
	b := newBrokers(t, "max_packet_size 200000\nmessage_size_limit 100000\n")
	b.startSiteBroker("")
	b.forward(settings.MQTTForward{Topics: []string{"#"}, SpoolBytes: 1 << 20})
	for i, row := range []struct {
		bytes int
		cause string
	}{{300_000, `a message on "big" is larger than 256 KiB`}, {250_000, "the broker beside the hub refuses"}, {150_000, "the broker beside the hub refuses"}} {
		b.publish("big", strings.Repeat("x", row.bytes), "-s")
		b.awaitStatus(fmt.Sprintf("dropped, %d so far: %s", i+1, row.cause))
	}
	b.cut.Store(true)
	for i := range 20 {
		b.publish("a", strings.Repeat("x", 90_000+i), "-s")
	}
	b.publish("a", "newest", "-s")
	b.awaitAcknowledged(24)
	b.cut.Store(false)
	b.awaitStatus(fmt.Sprintf("dropped, %d so far: the spool was full", 21-len(b.await("newest"))))
}

func TestFaultsOfTheSitesBroker(t *testing.T) {
	b := newBrokers(t, "")
	ca := certtest.NewCA()
	certificate := certtest.Issue(ca, "mqtt", x509.Certificate{DNSNames: []string{"mqtt.shop"}}).File(t)
	good := settings.Broker{
		URL: "mqtts://" + b.site.String(), ServerName: "mqtt.shop", CA: string(ca.CertPEM),
		Login: settings.Credentials{Username: "atoll", Password: "right"},
	}
	b.forwarders.Set(good, topics("#"))
	b.awaitStatus("connection refused")
	config := fmt.Sprintf("certfile %s\nkeyfile %[1]s\npassword_file %s\n", certificate, b.File(b.Passwords("atoll", "right")))
	b.startSiteBroker(config)
	b.awaitStatus("")
	b.siteBroker.Stop()
	b.startSiteBroker(config)
	b.awaitStatus("came back without the forwarder's session")

	for text, change := range map[string]func(*settings.Broker){
		`refuses the login of user "atoll"`: func(s *settings.Broker) { s.Login.Password = "wrong" },
		"unknown authority":                 func(s *settings.Broker) { s.CA = string(certtest.NewCA().CertPEM) },
		"not other.shop":                    func(s *settings.Broker) { s.ServerName = "other.shop" },
		"start an MQTT 5 session":           func(s *settings.Broker) { s.URL = "mqtt://" + b.site.String() },
	} {
		bad := good
		change(&bad)
		b.forwarders.Set(bad, topics("#"))
		b.awaitStatus(text)
	}
}

// Mosquitto's acl_file grants every subscription, so this test needs the plugin for dynamic security.
func TestARefusedSubscriptionStopsNoOther(t *testing.T) {
	b := newBrokers(t, "")
	rules := b.File(`{"defaultACLAccess": {"publishClientSend": true, "publishClientReceive": true, "subscribe": false},
		"anonymousGroup": "all", "groups": [{"groupname": "all", "roles": [{"rolename": "sales"}]}],
		"roles": [{"rolename": "sales", "acls": [{"acltype": "subscribePattern", "topic": "sales/#", "allow": true}]}]}`)
	plugin := checktest.Must(filepath.Glob(b.Root + "/usr/lib/*/mosquitto_dynamic_security.so"))[0]
	b.startSiteBroker("plugin " + plugin + "\nplugin_opt_config_file " + rules + "\n")
	b.forward(topics("staff/#", "sales/#"))
	b.awaitStatus(`refuses the subscription to "staff/#"`)
	b.publish("sales", "sold", "-s")
	b.await("sold")
}

func TestFaultsOfTheHubsBroker(t *testing.T) {
	m := telemetrytest.FindMosquitto(t)
	acl := m.File("topic read #\nuser hub\ntopic write sites/#\n")
	b := newBrokers(t, "acl_file "+acl+"\npassword_file "+m.File(m.Passwords("hub", "right"))+"\n")
	b.startSiteBroker("")
	b.forward(topics("#"))
	b.publishNumbers("a", 1, 3)
	b.awaitStatus("does not take messages for sites/store-1/")
	b.startHub(relay.BrokerFlags{})
	b.awaitStatus("start the hub with --mqtt-url")
	b.startHub(relay.BrokerFlags{URL: "mqtt://" + porttest.Reserve(t).String()})
	b.awaitStatus("at the hub: connect to the broker")
	password := m.File("wrong")
	b.startHub(relay.BrokerFlags{URL: b.flags.URL, Username: "hub", PasswordFile: password})
	b.awaitStatus(`refuses the login of user "hub"`)
	checktest.NoError(t, os.WriteFile(password, []byte("\uFEFFright\r\n"), 0o600))
	if got := b.await("3"); !slices.Equal(got, numbers(1, 3)) {
		t.Errorf("arrived: %v", got)
	}
	b.awaitStatus("")
}

// postMessages sends one batch as a site could, whatever the batch holds.
func postMessages(t *testing.T, r *relay.Relay, plain []byte) (o telemetry.Outcome) {
	body := telemetry.EncodeRequest([]telemetry.Batch{{Node: "n1", Stream: telemetry.MQTT, Last: uint64(len(plain)), Data: telemetry.Compress(plain)}})
	w := httptest.NewRecorder()
	if r.ServeSite(w, httptest.NewRequest(http.MethodPost, "/?mqtt", bytes.NewReader(body)), "store-1"); w.Code != http.StatusNoContent {
		checktest.NoError(t, json.Unmarshal(w.Body.Bytes(), &[]*telemetry.Outcome{&o}))
	}
	return o
}

func TestASiteStaysBelowItsOwnTopic(t *testing.T) {
	b := newBrokers(t, "")
	invalid := []string{"", "a/#", "+", "a\x00", "a\n", "\xff", "\uffff", strings.Repeat("/", 300), strings.Repeat("a", 70_000)}
	odd := []string{"../store-2/a", "/sites/store-2", "$SYS/a", "last"}
	var plain []byte
	for _, topic := range slices.Concat(invalid, odd) {
		plain = telemetry.AppendMessage(plain, telemetry.Message{Topic: topic, Payload: []byte(topic)})
	}
	if o := postMessages(t, b.relay.Load(), plain); o.Retry || o.Refused != len(invalid) {
		t.Errorf("outcome: %+v", o)
	}
	if got := b.await("last"); !slices.Equal(got, odd) {
		t.Errorf("arrived: %q", got)
	}
	for _, m := range b.arrived() {
		if m.Topic != "sites/store-1/"+m.Payload {
			t.Errorf("arrived: %+v", m)
		}
	}
}

func TestOnlyAMalformedBatchIsDroppedWithoutABroker(t *testing.T) {
	plain := telemetry.AppendMessage(nil, telemetry.Message{Topic: "a"})
	for _, flags := range []relay.BrokerFlags{{}, {URL: "mqtt://" + porttest.Reserve(t).String()}} {
		r := newRelay(flags)
		if o := postMessages(t, r, plain); !o.Retry || !strings.Contains(o.Remedy, "--mqtt") {
			t.Errorf("%v: %+v", flags, o)
		}
		if o := postMessages(t, r, plain[:3]); o.Retry || o.Refused != 1 {
			t.Errorf("%v, truncated: %+v", flags, o)
		}
	}
}

func TestBrokerFlags(t *testing.T) {
	lines := filepath.Join(t.TempDir(), "lines")
	checktest.NoError(t, os.WriteFile(lines, []byte("hub\nhunter2\n"), 0o600))
	for want, flags := range map[string]relay.BrokerFlags{
		"without a login":      {URL: "mqtt://hub:hunter2@broker"},
		"--mqtt-url is not":    {Username: "hub", PasswordFile: lines},
		"login is incomplete":  {URL: "mqtt://broker", Username: "hub"},
		"not one line":         {URL: "mqtt://broker", Username: "hub", PasswordFile: lines},
		"no such file":         {URL: "mqtt://broker", Username: "hub", PasswordFile: lines + "x"},
		"no effect":            {URL: "mqtt://broker", CAFile: lines},
		"holds no certificate": {URL: "mqtts://broker", CAFile: lines},
	} {
		if _, err := relay.NewBroker(flags); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%+v: %v", flags, err)
		}
	}
}

package fleet_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	mosquittoExample = "../../manifests/examples/mosquitto"
	// fridgeTopics is where the example's ACL lets the user fridge publish.
	fridgeTopics = "devices/fridge/"
)

// mqttShop has the example's mosquitto as an app, its clients on the router, and a second mosquitto beside the hub.
type mqttShop struct {
	*shop
	lan, office  telemetrytest.Mosquitto
	caFile       string
	officeConfig string
	officeBroker *telemetrytest.Process
	arrived      func() []telemetrytest.Forwarded
}

// TestShopMQTT follows a fridge's messages to the head office, while uplink, leader and the office's broker fail.
func TestShopMQTT(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.Mosquitto)
	s := openMQTTShop(t)
	s.installBroker()
	s.cutUplinkAndLeader()
	s.officeBrokerFails()
	s.wantAllSales()
}

// TestBrokerPowerCuts wants every message that the example has acknowledged, whenever its node loses power.
func TestBrokerPowerCuts(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.Mosquitto)
	s := openMQTTShop(t)
	s.addMosquittoExample(s.lan)
	s.pushLogin("atoll-secret")
	s.awaitScript(s.nodes[0], "atoll kubectl -n mqtt get pod mosquitto-0 | grep 2/2")
	s.awaitHubVerdict(wire.CanTrade, "", "passes")
	for cut := range 4 {
		s.cutBrokersPower(fmt.Sprint("power", cut))
	}
}

func openMQTTShop(t *testing.T) *mqttShop {
	m := telemetrytest.FindMosquitto(t)
	s := &mqttShop{lan: m, office: m}
	s.shop = openShop(t, shopOptions{beforeHub: s.openOffice})
	s.lan.Enter = []string{"nsenter", "--net=" + s.sales.netns}
	s.caFile = s.lan.File(s.appRoot())
	return s
}

func (s *mqttShop) openOffice(h *hubProcess) {
	s.office.Enter = h.in
	s.officeConfig = fmt.Sprintf("listener 1883 127.0.0.1\npassword_file %s\npersistence true\npersistence_location %s/\n",
		s.office.File(s.office.Passwords("hub", "office-secret")), h.t.TempDir())
	s.officeBroker = s.office.Broker(s.officeConfig)
	s.arrived = s.office.Collect("-h", "127.0.0.1", "-u", "hub", "-P", "office-secret")
	h.flags = append(h.flags, "--mqtt-url", "mqtt://127.0.0.1", "--mqtt-username", "hub", "--mqtt-password-file", s.office.File("office-secret\n"))
}

// writeSecret puts an encrypted Secret into the working copy.
func (s *shop) writeSecret(file, namespace, name string, data map[string]string) {
	text := fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: %s, namespace: %s}\nstringData:\n", name, namespace)
	for key, value := range data {
		text += fmt.Sprintf("  %s: %q\n", key, value)
	}
	path := filepath.Join(s.work.dir, file)
	noError(s.t, os.WriteFile(path, []byte(text), 0o600))
	s.hub.atoll("fleet", "secret", "encrypt", path)
}

func (s *mqttShop) pushLogin(password string) {
	s.writeSecret("apps/settings/mqtt.yaml", "kube-system", "mqtt", map[string]string{"username": "atoll", "password": password, "ca.crt": s.appRoot()})
	s.work.commit("The forwarder's login", map[string]string{"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + fmt.Sprintf(
		"  certificates: {issuer: hub}\n  mqtt: {url: 'mqtts://%s:8883', serverName: 'mosquitto.mqtt.${site}.atoll.internal', "+
			"secretRef: {name: mqtt}, forward: {topics: ['devices/#']}}\n", s.vip)})
	s.release = s.work.push()
}

// addMosquittoExample commits the example, and changes nothing in it but the images.
func (s *shop) addMosquittoExample(m telemetrytest.Mosquitto) {
	image := s.pushRoot("shop/mosquitto:1", brokerImage(s.t))
	noError(s.t, os.CopyFS(filepath.Join(s.work.dir, "apps", "mosquitto"), os.DirFS(mosquittoExample)))
	s.writeSecret("apps/mosquitto/secret.yaml", "mqtt", "mosquitto", map[string]string{
		"passwords": m.Passwords("atoll", "atoll-secret", "fridge", "fridge-secret"),
	})
	s.work.commit("A broker", s.edited("apps/mosquitto/mosquitto.yaml", "eclipse-mosquitto:2.1-alpine", image))
	s.work.commit("Its barrier", s.edited("apps/mosquitto/mosquitto.yaml", "haproxy:3.2-alpine", image))
}

// brokerImage stands in for both images of the example. Its programs are of a later Debian than the host's, so they
// bring their own C library, on which the host's shell runs too.
func brokerImage(t *testing.T) images.Root {
	dir := os.Getenv("ATOLL_BROKER")
	if dir == "" {
		t.Skip("needs ATOLL_BROKER, a directory with mosquitto 2.1 and HAProxy unpacked; `scripts/soak mqtt` makes one")
	}
	root := images.Root{}
	noError(t, root.Add("/bin/sh", "/bin/cat", "/bin/sleep"))
	noError(t, root.AddForeign(t.Context(), dir, map[string]string{
		"/usr/sbin/mosquitto":                  "/usr/sbin/mosquitto",
		"/usr/lib/mosquitto_persist_sqlite.so": "/usr/lib/*/mosquitto/mosquitto_persist_sqlite.so",
		"/bin/haproxy":                         "/usr/sbin/haproxy",
	}))
	return root
}

func (s *mqttShop) installBroker() {
	s.addMosquittoExample(s.lan)
	s.pushLogin("mistyped")
	s.awaitVerdict(s.nodes[1], wire.AtRisk, "ForwardingFailing", "refuses the login")
	s.hubSays(`refuses the login of user "atoll"`, "fleet", "site", "show", shopName)
	s.pushLogin("atoll-secret")
	s.awaitHubVerdict(wire.CanTrade, "", "passes")

	for want, args := range map[string][]string{
		"Not authorized": s.asFridge("-t", "devices/oven/a"), "Connection error: Not authorized": s.asFridge("-t", fridgeTopics+"a", "-P", "wrong"),
	} {
		out, _ := s.lan.Command(s.t.Context(), "mosquitto_pub", append(args, "-V", "5", "-m", "refused")...).CombinedOutput()
		s.wantText(string(out), want)
	}
}

// asFridge returns a client's arguments. The lab has no DNS for the certificate's name, so only the CA is checked.
func (s *mqttShop) asFridge(args ...string) []string {
	return append([]string{"-h", s.vip.String(), "-p", "8883", "--cafile", s.caFile, "--insecure", "-u", "fridge", "-P", "fridge-secret", "-q", "1"}, args...)
}

var brokersAcknowledgement = regexp.MustCompile(`received PUBACK \(Mid: \d+, RC:0\)`)

// publish sends numbers in runs of a hundred. Like a device, it repeats a run that was not acknowledged.
func (s *mqttShop) publish(topic string, from, to int) {
	s.t.Helper()
	for first := from; first <= to; first += 100 {
		var lines string
		last := min(first+99, to)
		for i := first; i <= last; i++ {
			lines += strconv.Itoa(i) + "\n"
		}
		eventually(s.t, 4*time.Minute, fmt.Sprint("publishing from ", first), func() error {
			ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
			defer cancel()
			cmd := s.lan.Command(ctx, "mosquitto_pub", s.asFridge("-t", fridgeTopics+topic, "-l", "-d")...)
			cmd.Stdin = strings.NewReader(lines)
			out, _ := cmd.CombinedOutput() // the acknowledgements decide
			if len(brokersAcknowledgement.FindAll(out, -1)) <= last-first {
				return fmt.Errorf("mosquitto_pub: %s", out[max(0, len(out)-300):])
			}
			return nil
		})
	}
}

// numbersAtOffice returns the payloads of a topic in the order of their arrival, without repeats of an ID.
func (s *mqttShop) numbersAtOffice(topic string) (payloads []string) {
	seen := map[string]bool{}
	for _, m := range s.arrived() {
		if m.Topic == "sites/"+shopName+"/"+fridgeTopics+topic && !seen[m.ID] {
			seen[m.ID], payloads = true, append(payloads, m.Payload)
		}
	}
	return payloads
}

// missingNumbers returns those from 1 to last that are not among the payloads.
func missingNumbers(payloads []string, last int) (missing []int) {
	sorted := slices.Sorted(slices.Values(payloads))
	for i := 1; i <= last; i++ {
		if _, found := slices.BinarySearch(sorted, strconv.Itoa(i)); !found {
			missing = append(missing, i)
		}
	}
	return missing
}

func (s *mqttShop) awaitNumbers(topic string, last int) (payloads []string) {
	s.t.Helper()
	eventually(s.t, 5*time.Minute, "the messages of "+topic, func() error {
		payloads = s.numbersAtOffice(topic)
		if missing := missingNumbers(payloads, last); len(missing) > 0 {
			time.Sleep(time.Second) // the check is costly
			return fmt.Errorf("%d are missing, from %d to %d", len(missing), missing[0], missing[len(missing)-1])
		}
		return nil
	})
	return payloads
}

// moveBrokerTo restarts the broker on one of some nodes, unless the broker runs there.
func (s *mqttShop) moveBrokerTo(nodes ...*lab.Node) {
	kubectl := func(args ...string) string {
		return s.on(nodes[0], append([]string{"kubectl", "-n", "mqtt"}, args...)...)
	}
	current := kubectl("get", "pod", "mosquitto-0", "-o", "jsonpath={.spec.nodeName}")
	if slices.ContainsFunc(nodes, func(n *lab.Node) bool { return n.Hostname() == current }) {
		return
	}
	var others []string
	for _, n := range s.others(nodes...) {
		others = append(others, n.Hostname())
	}
	kubectl(append([]string{"cordon"}, others...)...)
	kubectl("delete", "pod", "mosquitto-0")
	s.awaitScript(nodes[0], "atoll kubectl -n mqtt get pod mosquitto-0 | grep 2/2")
	kubectl(append([]string{"uncordon"}, others...)...)
}

func (s *mqttShop) cutUplinkAndLeader() {
	leader := s.vipHolder()
	s.moveBrokerTo(s.others(leader)...)
	s.publish("before", 1, 1)
	s.awaitNumbers("before", 1)

	noError(s.t, s.site.CutWAN())
	s.logf("the uplink is cut")
	s.publish("door", 1, 1500)
	s.kill(leader)
	s.logf("the leader %s has lost its power", leader.Hostname())
	s.publish("door", 1501, 3000)
	if early := s.numbersAtOffice("door"); len(early) > 0 {
		s.t.Fatalf("%d messages crossed the cut uplink", len(early))
	}
	s.start(leader)
	noError(s.t, s.site.HealWAN())
	healed := time.Now()
	s.logf("3,000 messages are published, and the uplink is back")
	payloads := s.awaitNumbers("door", 3000)
	s.logf("all arrived within %s, and %d of them twice", time.Since(healed).Round(time.Second), len(payloads)-3000)
	s.awaitHubVerdict(wire.CanTrade, "", "passes")
}

func (s *mqttShop) officeBrokerFails() {
	s.officeBroker.Stop()
	s.publish("waiting", 1, 100)
	s.awaitVerdict(s.nodes[0], wire.AtRisk, "ForwardingFailing", "at the hub: connect to the broker")
	s.officeBroker = s.office.Broker(s.officeConfig)
	if payloads := s.awaitNumbers("waiting", 100); len(payloads) != 100 {
		s.t.Errorf("arrived: %v", payloads)
	}
}

// cutBrokersPower takes the worst case, in which the broker and the forwarder die together. A second subscriber is away
// throughout, so its messages exist only in the broker.
func (s *mqttShop) cutBrokersPower(topic string) {
	const perSecond = 500 // more than the broker commits, so that the cut finds messages on their way
	leader := s.vipHolder()
	s.moveBrokerTo(leader)
	s.publish(topic+"/before", 1, 1)
	s.awaitNumbers(topic+"/before", 1)
	away := s.asFridge("-c", "-i", "display-"+topic, "-t", fridgeTopics+topic)
	noError(s.t, s.lan.Command(s.t.Context(), "mosquitto_sub", append(away, "-E")...).Run())

	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	cmd := s.lan.Command(ctx, "mosquitto_pub", s.asFridge("-t", fridgeTopics+topic, "-l", "-d")...)
	input, err := cmd.StdinPipe()
	noError(s.t, err)
	publisher := s.lan.Start(cmd)
	var feeding sync.WaitGroup
	feeding.Go(func() {
		number := 0
		for range loop.Every(ctx, time.Second/perSecond) {
			number++
			_, _ = fmt.Fprintln(input, number) // fails once the publisher is killed
		}
	})
	acknowledged := func() int { return len(brokersAcknowledgement.FindAllString(publisher.Output(), -1)) }
	eventually(s.t, 2*time.Minute, "a thousand messages", func() error {
		if count := acknowledged(); count < 1000 {
			return fmt.Errorf("%d are acknowledged", count)
		}
		return nil
	})
	s.kill(leader)
	cancel()
	feeding.Wait()
	publisher.Stop()
	count := acknowledged()
	s.start(leader)
	s.publish(topic+"/after", 1, 1)
	s.awaitNumbers(topic+"/after", 1)
	s.awaitHubVerdict(wire.CanTrade, "", "passes")
	s.awaitNumbers(topic, count)

	var queued []string
	eventually(s.t, 3*time.Minute, "the messages of the absent subscriber", func() error {
		out, _ := s.lan.Command(s.t.Context(), "mosquitto_sub", append(away, "-W", "10")...).Output() // -W exits with an error
		queued = append(queued, strings.Fields(string(out))...)
		if missing := missingNumbers(queued, count); len(missing) > 0 {
			return fmt.Errorf("%d of %d are missing, from %d on", len(missing), count, missing[0])
		}
		return nil
	})
	s.logf("all %d acknowledged messages have outlived the power cut of %s", count, leader.Hostname())
}

package fleet_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// chilledShop has a fridge and a freezer on its LAN, and a Prometheus beside its hub.
type chilledShop struct {
	*shop
	rack        *deviceRack
	prometheus  *telemetrytest.Prometheus
	stopFreezer func()
}

// TestShopDevices follows a fridge through a push, a cut uplink, a split LAN and the loss of the quorum.
func TestShopDevices(t *testing.T) {
	tier.Soak(t, 8*time.Minute, tier.Devices, tier.Prometheus)
	s := openChilledShop(t)
	s.pushDevices()
	s.fridgeGetsWarmOffline()
	s.quorumIsLost(s.leaderIsCutOff())
}

func openChilledShop(t *testing.T) *chilledShop {
	root := debianDevices(t)
	telemetrytest.Binary(t, "prometheus")
	s := &chilledShop{shop: openShop(t, shopOptions{plainDisks: true, hubFlags: []string{"--metrics-url", "http://" + labPrometheus + "/api/v1/write"}})}
	s.prometheus, _ = receiversBesideHub(t, s.hub)
	s.rack = newDeviceRack(t, root, s.site)
	s.rack.serveModbus("502")
	s.stopFreezer = s.rack.serveModbus("503")
	s.rack.setRegister(s.rack.address, "20", "4", "41")
	s.rack.setRegister("-p 503 "+s.rack.address, "20", "4", "65351")
	return s
}

func (s *chilledShop) commitDevices(setpoint string) {
	fridge := strings.NewReplacer("10.4.21.50", "${controller}", `"4"}`, `"`+setpoint+`"}, intervalSeconds: 2, limits: {temperature: {above: 8, for: 15s}}`).Replace(fridgeManifest)
	s.work.commit("The fridge at "+setpoint, map[string]string{
		"apps/devices/app.yaml":       "variables: {controller: {type: string, required: true}}\n",
		"apps/devices/fridge.yaml":    fridge,
		"apps/devices/freezer.yaml":   "{apiVersion: atoll.dev/v1, kind: Device, metadata: {name: freezer}, spec: {model: fridge, modbus: {address: '${controller}:503'}}}\n",
		"sites/shop.yaml":             "site: " + shopName + "\ntimeZone: UTC\nvariables: {controller: " + s.rack.address + "}\n",
		"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + "  telemetry: {intervalSeconds: 5}\n",
	})
}

func (s *chilledShop) pushDevices() {
	s.commitDevices("40")
	out, err := s.work.try("push", "hub", "main")
	if s.logf("git push\n%s", out); err == nil {
		s.t.Fatal("a setpoint of 40 is accepted")
	}
	s.wantText(out, "apps/devices/fridge.yaml:12", "40 is out of range")
	s.commitDevices("4")
	s.release = s.work.push()
	s.awaitTrading(shopName)
	awaitTwin(s.t, s.site, s.nodes[1], "fridge-1", "OK", "temperature=4.1", "setpoint=4", "setpoint:applied")
	s.rack.setRegister(s.rack.address, "21", "4", "70") // somebody at the fridge's panel
	s.rack.wantRegister(s.rack.address, "21", "4", "40")
	s.hubSays(`freezer +fridge +OK +temperature -18.5`, "fleet", "site", "show", shopName)

	// The agent must not adopt a value that a person has added, which would make it a standing setting.
	s.on(s.nodes[0], "kubectl", "patch", "device", "freezer", "--type", "merge", "-p", `{"spec": {"desired": {"setpoint": -20}}}`)
	awaitTwin(s.t, s.site, s.nodes[0], "freezer", "setpoint=-20", "setpoint:applied")
	s.rack.setRegister("-p 503 "+s.rack.address, "21", "4", "65356")
	awaitTwin(s.t, s.site, s.nodes[0], "freezer", "setpoint=-18", "setpoint:applied")
}

func (s *chilledShop) awaitPage(n *lab.Node, parts ...string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "the shop's page", func() error {
		html, err := readPage(s.site, n)
		text := strings.Join(strings.Fields(markup.ReplaceAllString(html, " ")), " ")
		if err != nil || !mentions(text, parts...) {
			return errors.Join(err, fmt.Errorf("no %q in %s", parts, text))
		}
		s.logf("the page of %s: %s", n.Hostname(), text)
		return nil
	})
}

func (s *chilledShop) awaitMetric(query, want string) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, query, func() error {
		if got := s.prometheus.Value(query, time.Now()); got != want {
			return errors.New(got)
		}
		return nil
	})
}

func (s *chilledShop) fridgeGetsWarmOffline() {
	const temperature = `atoll_device_value{device="fridge-1",property="temperature"}`
	s.awaitMetric(temperature, "4.1")
	noError(s.t, s.site.CutWAN())
	s.stopFreezer()
	s.rack.setRegister(s.rack.address, "20", "4", "125")
	awaitTwin(s.t, s.site, s.nodes[2], "freezer", "Silent", "temperature=-18.5/bad")
	for _, n := range s.nodes {
		s.awaitPage(n, "Can we trade? Yes", "Alarm: check fridge-1 now", "temperature 12.5", "no answer from freezer")
	}
	s.wantText(s.statusOf(s.nodes[0]), "DEGRADED", "device fridge-1: temperature is above 8")
	s.rack.setRegister(s.rack.address, "20", "4", "130")
	noError(s.t, s.site.HealWAN())
	s.hook.await("firing", "DeviceAlarm", "device fridge-1: temperature is above 8 for more than 15s")

	s.release = s.pushTill("2")
	s.awaitTrading(shopName)
	s.awaitHubVerdict(wire.CanTrade, "", "passes")
	s.hubSays(`(?s)devices +healthy.*till +healthy.*fridge-1 +fridge +Alarm`, "fleet", "site", "show", shopName)
	s.awaitMetric(temperature, "13")
	s.awaitMetric(`count_over_time((`+temperature+` == 12.5)[20m:1s]) > bool 10`, "1") // read only during the cut
	if len(gapsOf(s.t, s.prometheus, temperature)) > 0 {
		s.t.Error("the temperature has a gap")
	}
	s.awaitMetric(`atoll_device_up{device="freezer"}`, "0")
	s.hook.await("firing", "DeviceFailing", "device freezer: no answer")
}

// leaderIsCutOff separates the leader from the other servers, but not from the fridge, and then changes the setpoint.
func (s *chilledShop) leaderIsCutOff() (old *lab.Node) {
	driver := awaitLive(s.t, s.nodes[0], "fridge-1", "Alarm").Node
	old = s.nodes[slices.IndexFunc(s.nodes, func(n *lab.Node) bool { return n.Hostname() == driver })]
	rest := s.others(old)
	pid, err := old.FindProcess("atoll")
	noError(s.t, err)
	// Blocking the addresses of the other servers is not enough, because servers also find each other at new ones.
	argv := append(inNetworkOf(pid), "nft", fmt.Sprintf("table inet cut { "+
		"chain in { type filter hook input priority 0; ip saddr %[1]s accept; iifname eth0 drop; }; "+
		"chain out { type filter hook output priority 0; ip daddr %[1]s accept; oifname eth0 drop; }; }", s.rack.address))
	runOnHost(s.t, argv...)
	cut := time.Now()
	s.rack.setRegister(s.rack.address, "21", "4", "70")
	s.rack.wantRegister(s.rack.address, "21", "4", "40")
	awaitTwin(s.t, s.site, rest[0], "fridge-1", "Alarm", "temperature=13")
	s.commitDevices("3")
	s.release = s.work.push()
	s.rack.wantRegister(s.rack.address, "21", "4", "30")
	awaitLive(s.t, old, "fridge-1", "node="+driver, "setpoint=3", "setpoint:pending") // it still wants 4

	log, err := os.ReadFile(filepath.Join(s.rack.dir, "modbus502.log"))
	noError(s.t, err)
	var writers []string
	var takenOver time.Duration
	for line := range strings.Lines(string(log)) {
		fields := strings.Fields(line) // time, client, function
		seconds, err := strconv.ParseFloat(fields[0], 64)
		noError(s.t, err)
		after := time.UnixMilli(int64(seconds * 1000)).Sub(cut)
		if after < 0 || fields[1] == s.rack.address {
			continue
		}
		if takenOver == 0 && fields[1] != old.Address().String() {
			takenOver = after
		}
		if fields[2] != "3" {
			writers = append(writers, fields[1])
		}
	}
	s.logf("another server read the fridge %.1f s after the cut; the writes came from %v", takenOver.Seconds(), writers)
	if len(writers) < 2 || slices.Contains(writers, old.Address().String()) {
		s.t.Errorf("%s has written without a majority, or nobody has", old.Address())
	}
	return old
}

// quorumIsLost leaves a server that has never driven the fridge.
func (s *chilledShop) quorumIsLost(cutOff *lab.Node) {
	rest := s.others(cutOff)
	if awaitLive(s.t, rest[0], "fridge-1", "Alarm", "temperature=13").Node == rest[0].Hostname() {
		slices.Reverse(rest)
	}
	s.kill(cutOff, rest[1])
	killed := time.Now()
	s.rack.setRegister(s.rack.address, "20", "4", "140")
	s.rack.setRegister(s.rack.address, "21", "4", "70")
	awaitLive(s.t, rest[0], "fridge-1", "Alarm", "node="+rest[0].Hostname(), "temperature=14", "setpoint=7", "setpoint:pending")
	s.logf("the survivor read the fridge after %.1f s", time.Since(killed).Seconds())
	s.awaitPage(rest[0], "Too few machines", "Alarm: check fridge-1 now", "temperature 14")
	s.scriptSays(rest[0], "atoll device list", `fridge-1 +Alarm .*setpoint +7 +good`, `freezer +Silent`)
	s.start(rest[1])
	s.rack.wantRegister(s.rack.address, "21", "4", "30")
	s.rack.setRegister(s.rack.address, "20", "4", "35")
	awaitTwin(s.t, s.site, rest[0], "fridge-1", "OK", "temperature=3.5")
}

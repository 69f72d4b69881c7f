package wireguard

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

var must = checktest.NoError

func lanAddress(i byte) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, i}) }

// testNode returns the Ready node "n<i>", which has published the key {i}.
func testNode(t testing.TB, i byte) *corev1.Node {
	node := &corev1.Node{Spec: corev1.NodeSpec{PodCIDR: fmt.Sprintf("10.42.%d.0/24", i)}}
	node.Name = fmt.Sprint("n", i)
	node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	patch, err := announcement(node, wgtypes.Key{i}, lanAddress(i))
	must(t, err)
	must(t, json.Unmarshal(patch, node))
	return node
}

func TestPeersOf(t *testing.T) {
	keyOf := func(i byte) string { return testNode(t, i).Annotations[dataAnnotation] }
	for _, row := range []struct {
		name, annotation, value string // of n2
		down                    bool
		peers, problem          string
	}{
		{name: "all agree", peers: "n2n3"},
		{name: "a node that is down stays a peer", down: true, peers: "n3n2"},
		{"other backend", typeAnnotation, "vxlan", false, "n3", "pods on n2 are unreachable: this node uses WireGuard"},
		{"other backend, down", typeAnnotation, "vxlan", true, "n3", ""},
		{"short key", dataAnnotation, `{"PublicKey":"AAAA","Port":1}`, false, "n3", "no valid"},
		{"name for an address", addressAnnotation, "n2", false, "n3", "no valid"},
		{"clone of this node", dataAnnotation, keyOf(1), false, "n3", "same WireGuard key as n1"},
		{"clone of a peer", dataAnnotation, keyOf(3), false, "n2", "same WireGuard key as n2"},
		{"renamed machine", dataAnnotation, keyOf(3), true, "n3", ""},
	} {
		t.Run(row.name, func(t *testing.T) {
			n2 := testNode(t, 2)
			n2.Annotations[row.annotation] = row.value
			if row.down {
				n2.Status.Conditions = nil
			}
			peers, problems := peersOf([]*corev1.Node{testNode(t, 3), n2, testNode(t, 1)}, "n1", wgtypes.Key{1})
			names := ""
			for _, p := range peers {
				names += p.name
			}
			reported := len(problems) > 0 && remedy.Of(problems[0]) != ""
			if names != row.peers || reported != (row.problem != "") || !strings.Contains(fmt.Sprint(problems), row.problem) {
				t.Errorf("peers %s, problems %v", names, problems)
			}
		})
	}
}

func TestMismatches(t *testing.T) {
	plain := testNode(t, 3)
	plain.Annotations[typeAnnotation] = "vxlan"
	got := fmt.Sprint(Mismatches([]*corev1.Node{testNode(t, 1), testNode(t, 2), plain}, "n1"))
	if got != "[pods on n2 are unreachable: that node uses WireGuard and this node does not]" {
		t.Error(got)
	}
}

func FuzzPeerOf(f *testing.F) {
	f.Add(testNode(f, 2).Annotations[dataAnnotation], "192.0.2.2")
	f.Add("null", "::1")
	f.Fuzz(func(t *testing.T, data, address string) {
		node := testNode(t, 2)
		node.Annotations[dataAnnotation], node.Annotations[addressAnnotation] = data, address
		if p, err := peerOf(node); err == nil && (!p.endpoint.Addr().Is4() || p.endpoint.Port() == 0) {
			t.Errorf("accepted %v", p.endpoint)
		}
	})
}

func TestSessions(t *testing.T) {
	p, err := peerOf(testNode(t, 2))
	must(t, err)
	all, now := sessions{}, time.Now()
	var kernel []wgtypes.Peer
	step := func(what string, after time.Duration, wantChanges, wantSilent int) []wgtypes.PeerConfig {
		t.Helper()
		now = now.Add(after)
		changes, silent := all.plan([]peer{p}, kernel, now)
		if len(changes) != wantChanges || len(silent) != wantSilent {
			t.Fatalf("%s: changes %v, silent %v", what, changes, silent)
		}
		return changes
	}
	added := step("new peer", 0, 1, 0)[0]
	kernel = []wgtypes.Peer{{PublicKey: added.PublicKey, Endpoint: added.Endpoint, AllowedIPs: added.AllowedIPs}}
	step("first attempts", 15*time.Second, 0, 0)
	step("no answer", 15*time.Second, 0, 1)
	kernel[0].LastHandshakeTime = time.Unix(1, 0)
	step("handshake with a wrong clock", time.Second, 0, 0)
	kernel[0].Endpoint = &net.UDPAddr{IP: lanAddress(9).AsSlice(), Port: port}
	step("peer moved without quorum", 150*time.Second, 0, 0)
	step("silent at the new address", time.Minute, 1, 1)
	p.ready = false
	step("node is down", time.Hour, 0, 0)
	p.ready, p.endpoint = true, netip.AddrPortFrom(lanAddress(10), port)
	step("back at another address", time.Second, 1, 0)
	p.key = wgtypes.Key{7}
	if old := step("new key", time.Second, 2, 0)[1]; !old.Remove || old.PublicKey != added.PublicKey {
		t.Errorf("the old key stays: %v", old)
	}
}

func TestKeyIsKeptUnlessDamaged(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	load := func() wgtypes.Key {
		key, err := loadKey(file, slog.New(slog.DiscardHandler))
		must(t, err)
		return key
	}
	first := load()
	info, err := os.Stat(file)
	must(t, err)
	if load() != first || info.Mode().Perm() != 0o600 {
		t.Errorf("the key changed, or others can read it: %v", info.Mode())
	}
	must(t, os.Truncate(file, 5))
	if second := load(); second == first || second != load() {
		t.Error("a damaged key must be replaced once")
	}
}

package wireguard

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	coreinformers "k8s.io/client-go/informers/core/v1"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	typeAnnotation    = "flannel.alpha.coreos.com/backend-type"
	dataAnnotation    = "flannel.alpha.coreos.com/backend-data"
	addressAnnotation = "flannel.alpha.coreos.com/public-ip"
	backendType       = "wireguard"

	sameBackend = "give every server the same flannel-backend, then restart atoll on the servers and after them on the agents"
)

type backendData struct {
	PublicKey string
	Port      uint16
}

type peer struct {
	name     string
	key      wgtypes.Key
	endpoint netip.AddrPort
	pods     netip.Prefix
	ready    bool
}

// Cached returns a Config.Nodes. Call it before the informer's factory starts.
func Cached(nodes coreinformers.NodeInformer) func() []*corev1.Node {
	synced, lister := nodes.Informer().HasSynced, nodes.Lister()
	return func() []*corev1.Node {
		if !synced() {
			return nil
		}
		all, _ := lister.List(labels.Everything()) // a cache does not fail
		return all
	}
}

// announcement returns the patch that publishes the key and the address, or nil if the Node has both.
func announcement(self *corev1.Node, key wgtypes.Key, addr netip.Addr) ([]byte, error) {
	data, err := json.Marshal(backendData{key.String(), port})
	if err != nil {
		return nil, err
	}
	want := map[string]string{typeAnnotation: backendType, dataAnnotation: string(data), addressAnnotation: addr.String()}
	for name, value := range want {
		if self.Annotations[name] != value {
			return json.Marshal(metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{Annotations: want}})
		}
	}
	return nil, nil
}

// peersOf returns the peers of the node self, and the reason for each Ready node that cannot be one. The status already
// reports nodes that are not Ready.
func peersOf(nodes []*corev1.Node, self string, key wgtypes.Key) (peers []peer, problems []error) {
	owners := map[wgtypes.Key]string{key: self}
	for _, node := range byPrecedence(nodes) {
		if node.Name == self || node.Spec.PodCIDR == "" {
			continue
		}
		p, err := peerOf(node)
		if owner, taken := owners[p.key]; err == nil && taken {
			err = remedy.Wrap(fmt.Errorf("that node has the same WireGuard key as %s", owner),
				"delete agent/wireguard.key in the data directory of %s, and restart atoll there", node.Name)
		}
		if err == nil {
			owners[p.key], peers = node.Name, append(peers, p)
		} else if isReady(node) {
			problems = append(problems, unreachable(node.Name, err))
		}
	}
	return peers, problems
}

// byPrecedence decides which Node owns a key that two publish. A renamed machine wins over the Node that it left
// behind, and an original over its clone.
func byPrecedence(nodes []*corev1.Node) []*corev1.Node {
	rank := map[bool]int{true: 0, false: 1}
	return slices.SortedFunc(slices.Values(nodes), func(a, b *corev1.Node) int {
		return cmp.Or(rank[isReady(a)]-rank[isReady(b)], a.CreationTimestamp.Compare(b.CreationTimestamp.Time),
			cmp.Compare(a.Name, b.Name))
	})
}

func peerOf(node *corev1.Node) (peer, error) {
	if node.Annotations[typeAnnotation] != backendType {
		return peer{}, remedy.Wrap(errors.New("this node uses WireGuard and that node does not"), sameBackend)
	}
	var data backendData
	dataErr := json.Unmarshal([]byte(node.Annotations[dataAnnotation]), &data)
	key, keyErr := wgtypes.ParseKey(data.PublicKey)
	addr, addrErr := netip.ParseAddr(node.Annotations[addressAnnotation])
	pods, podsErr := netip.ParsePrefix(node.Spec.PodCIDR)
	if cmp.Or(dataErr, keyErr, addrErr, podsErr) != nil || !addr.Is4() || data.Port == 0 {
		return peer{}, remedy.Wrap(errors.New("its Node has no valid WireGuard key and address"),
			"run `sudo atoll status` on %s, and let nothing else write the Node's flannel annotations", node.Name)
	}
	return peer{node.Name, key, netip.AddrPortFrom(addr, data.Port), pods.Masked(), isReady(node)}, nil
}

// Mismatches is for a node that does not use WireGuard, and reports the Ready nodes that do.
func Mismatches(nodes []*corev1.Node, self string) (problems []error) {
	for _, node := range byPrecedence(nodes) {
		if node.Name != self && node.Annotations[typeAnnotation] == backendType && isReady(node) {
			err := remedy.Wrap(errors.New("that node uses WireGuard and this node does not"), sameBackend)
			problems = append(problems, unreachable(node.Name, err))
		}
	}
	return problems
}

func unreachable(node string, why error) error {
	return fmt.Errorf("pods on %s are unreachable: %w", node, why)
}

func isReady(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

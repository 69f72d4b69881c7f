package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/pkg/atomicfile"
	"github.com/atollhq/atoll/pkg/remedy"
)

// chooseName sets the name under which the site knows this node: what the owner says now, else that with which it was Ready before, else that of the
// host. Hosts are renamed, by people and by DHCP servers; but a node of another name is another node, and volumes and the pods of StatefulSets belong to
// the one of before. Unless this is another machine with another name: then its disk was copied, and the first one lives.
func (n *Node) chooseName() error {
	if !n.cfg.NodeNamed {
		last, err := os.ReadFile(n.paths.NodeName)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("read the node's name: %w", err)
		}
		if name := nodeOfBefore(string(last), networkCards()); name != "" && name != n.cfg.NodeName {
			renamed := remedy.Wrap(fmt.Errorf("this machine is called %s now; its node is still %s", n.cfg.NodeName, name),
				"nothing has to be done; `--node-name %s` makes it a new node, without the volumes of the old one", n.cfg.NodeName)
			n.log.Info("this machine was renamed, its node keeps its name", "host", n.cfg.NodeName, "node", name)
			n.advise(func() []error { return []error{renamed} })
			n.cfg.NodeName = name
		}
	}
	n.name = n.cfg.NodeName
	if n.cfg.WithNodeID {
		id, err := ensureNodeID(n.paths.NodeID)
		if err != nil {
			return err
		}
		n.cfg.NodeName += "-" + id
	}
	return nil
}

// nodeOfBefore returns the name in what rememberName has written on a machine with one of these network cards at least, else "". Who has none is believed.
func nodeOfBefore(text string, cards []string) string {
	name, then, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if then := strings.Fields(then); len(then) > 0 && len(cards) > 0 && !slices.ContainsFunc(cards, func(card string) bool { return slices.Contains(then, card) }) {
		return ""
	}
	return name
}

// rememberName is for when the site has this node: until then a name that was wrong is mended by renaming the host.
func (n *Node) rememberName() {
	text := n.name + "\n" + strings.Join(networkCards(), " ") + "\n"
	if _, err := atomicfile.WriteIfChanged(n.paths.NodeName, []byte(text), 0o600); err != nil {
		n.log.Warn("the node's name is not remembered", "err", err)
	}
}

// networkCards are the addresses of those that are hardware. Boards of one make may all have one serial number, but no two cards have one address.
func networkCards() (cards []string) {
	devices, _ := filepath.Glob("/sys/class/net/*/device") // the pattern is a good one
	for _, device := range devices {
		if mac, err := os.ReadFile(filepath.Join(filepath.Dir(device), "address")); err == nil {
			cards = append(cards, strings.TrimSpace(string(mac)))
		}
	}
	return cards
}

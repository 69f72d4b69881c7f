package registration

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// Name is the name under which the site knows a node.
type Name struct {
	Node    string // of the Node object
	Renamed error  // a note for the status page if the host name is no longer the node's name
	base    string // without the suffix of --with-node-id
}

// ChooseName returns --node-name if it is set, else the name under which the node was last Ready, else the host name.
// People and DHCP servers rename hosts, but a new name makes a new node, and volumes and StatefulSet pods belong to the
// old one. The saved name is ignored on another machine: its disk is a copy, and the original may be running.
func ChooseName(cfg config.Config, p layout.Paths, log *slog.Logger) (Name, error) {
	n := Name{base: cfg.NodeName}
	if !cfg.NodeNamed {
		last, err := os.ReadFile(p.NodeName)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return Name{}, fmt.Errorf("read the node's name: %w", err)
		}
		if name := savedName(string(last), hardwareMACs()); name != "" && name != cfg.NodeName {
			n.Renamed = remedy.Wrap(fmt.Errorf("this machine is called %s now; its node is still %s", cfg.NodeName, name),
				"nothing has to be done; `--node-name %s` makes it a new node, without the volumes of the old one", cfg.NodeName)
			log.Info("this machine was renamed, its node keeps its name", "host", cfg.NodeName, "node", name)
			n.base = name
		}
	}
	n.Node = n.base
	if cfg.WithNodeID {
		id, err := ensureNodeID(p.NodeID)
		if err != nil {
			return Name{}, err
		}
		n.Node += "-" + id
	}
	return n, nil
}

// savedName returns the name in the text that Save wrote, or "" if that was on another machine: one that shares no MAC
// address with this one. If either list is empty, the machine is taken to be the same.
func savedName(text string, macs []string) string {
	text = text[:strings.LastIndexByte(text, '\n')+1] // a damaged file has no end of line where the damage begins
	name, saved, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if saved := strings.Fields(saved); len(saved) > 0 && len(macs) > 0 && !slices.ContainsFunc(macs, func(mac string) bool { return slices.Contains(saved, mac) }) {
		return ""
	}
	return name
}

// Save stores the name for later starts. Call it once the node is Ready: until then, renaming the host can still
// correct a wrong name.
func (n Name) Save(p layout.Paths, log *slog.Logger) {
	text := n.base + "\n" + strings.Join(hardwareMACs(), " ") + "\n"
	if _, err := atomicfile.WriteIfChanged(p.NodeName, []byte(text), 0o600); err != nil {
		log.Warn("the node's name is not remembered", "err", err)
	}
}

// hardwareMACs returns the addresses of the physical network cards. Boards of one model may share a serial number, but
// no two cards share an address.
func hardwareMACs() (macs []string) {
	devices, _ := filepath.Glob("/sys/class/net/*/device") // fails only for a malformed pattern
	for _, device := range devices {
		if mac, err := os.ReadFile(filepath.Join(filepath.Dir(device), "address")); err == nil {
			macs = append(macs, strings.TrimSpace(string(mac)))
		}
	}
	return macs
}

// ensureNodeID returns the eight characters that distinguish machines of the same name. The first start generates them.
func ensureNodeID(file string) (string, error) {
	data, err := os.ReadFile(file)
	if id := strings.TrimSpace(string(data)); err == nil && strings.ContainsRune(id, 0) {
		return "", remedy.Wrap(fmt.Errorf("the node's id in %s is damaged", file),
			"write the last eight characters of the node's name into the file, or remove it to join as a new node")
	} else if err == nil && id != "" {
		return id, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read the node's id: %w", err)
	}
	raw := make([]byte, 4)
	_, _ = rand.Read(raw) // never fails
	id := hex.EncodeToString(raw)
	return id, atomicfile.Write(file, []byte(id+"\n"), 0o600)
}

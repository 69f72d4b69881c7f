package retire

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/pkg/config"
)

// DiskKey is the key of the data directory, if that is encrypted.
type DiskKey interface {
	Encrypted() bool
	Destroy() error
}

func marker(dataDir string) string { return filepath.Join(dataDir, "retired") }

// Marked reports whether the node with this data directory has left, and what became of its keys.
func Marked(dataDir string) (retired.Keys, bool) {
	text, err := os.ReadFile(marker(dataDir))
	return retired.Keys(strings.TrimSpace(string(text))), err == nil
}

// Leave makes the node unable to start again, or without confirmed only says what would become of its keys.
// The disk key goes first: after a power cut, a marker on an encrypted disk is not readable before the unlock.
func Leave(dataDir string, key DiskKey, confirmed bool) (retired.Keys, error) {
	if keys, ok := Marked(dataDir); ok {
		return keys, nil
	}
	keys := retired.Deleted
	if key.Encrypted() {
		keys = retired.Destroyed
	}
	if !confirmed {
		return keys, nil
	}
	if keys == retired.Destroyed {
		if err := key.Destroy(); err != nil {
			return "", fmt.Errorf("destroy the disk key: %w", err)
		}
	}
	// A locked directory takes no marker, and needs none.
	if err := atomicfile.Write(marker(dataDir), []byte(keys+"\n"), 0o644); err != nil && !errors.Is(err, syscall.ENOKEY) {
		return "", fmt.Errorf("mark the node as retired: %w", err)
	}
	return keys, nil
}

// Wipe deletes a stopped node's keys, datastore and tokens. settingsFiles are its configuration and environment
// files. Wipe continues after an error, and can be repeated.
func Wipe(cfg config.Config, settingsFiles []string) error {
	agent := filepath.Join(cfg.DataDir, "agent")
	entries, err := os.ReadDir(agent)
	errs := []error{err, os.RemoveAll(filepath.Join(cfg.DataDir, "server"))}
	for _, e := range entries {
		if !slices.Contains([]string{"containerd", "images", "logs"}, e.Name()) { // containerd's directory backs mounts
			errs = append(errs, os.RemoveAll(filepath.Join(agent, e.Name())))
		}
	}
	for _, file := range []string{cfg.TokenFile, cfg.AgentTokenFile, cfg.HubTokenFile, cfg.DatastoreKeyFile, cfg.Kubeconfig} {
		errs = append(errs, onRegularFile(file, func(path string, _ fs.FileMode) error { return os.Remove(path) }))
	}
	for _, file := range settingsFiles {
		errs = append(errs, onRegularFile(file, removeSecrets))
	}
	return errors.Join(slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, fs.ErrNotExist) })...)
}

// onRegularFile follows links, and skips settings such as --write-kubeconfig /dev/null.
func onRegularFile(path string, do func(path string, perm fs.FileMode) error) error {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	return do(path, info.Mode().Perm())
}

// secretSetting matches a variable, or a top-level YAML key with its continuation lines.
var secretSetting = regexp.MustCompile(`(?m)` +
	`^[ \t]*(export )?(\w+_TOKEN|ATOLL_HUB_PROXY|ATOLL_DATASTORE_ENDPOINT|AWS_SECRET_ACCESS_KEY)=.*\n?|` +
	`^["']?(t|token|agent-token|hub-token|hub-proxy|datastore-endpoint)["']? *:.*(\n[ \t]+.*)*\n?`)

func removeSecrets(path string, perm fs.FileMode) error {
	text, err := os.ReadFile(path)
	if err == nil && secretSetting.Match(text) {
		err = atomicfile.Write(path, secretSetting.ReplaceAll(text, nil), perm)
	}
	return err
}

// Explain says what a retired node's disk still gives away, and what to do about that.
func Explain(keys retired.Keys) (text, try string) {
	switch keys {
	case retired.Destroyed:
		return "its disk key is destroyed, including the copy for the owner's key",
			"switch the machine off: its data is readable until then"
	case retired.Kept:
		return "the node could not be reached, so its disk may still hold keys and data, and the node may join again",
			"run `atoll node retire --local --yes` on the machine, or erase its disk; if the machine is missing, treat it as stolen"
	default:
		return "atoll does not encrypt its disk, and deletion is not erasure: deleted keys can be recovered, and volumes and logs stay",
			"erase or destroy the disk before the machine leaves your hands"
	}
}

package wireguard

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// loadKey reads the private key, in the format of `wg genkey`, or creates one. A damaged key is replaced: no stored
// data depends on it, and a shop has nobody to repair it.
func loadKey(file string, log *slog.Logger) (wgtypes.Key, error) {
	text, err := os.ReadFile(file)
	if err == nil {
		if key, err := wgtypes.ParseKey(strings.TrimSpace(string(text))); err == nil {
			return key, nil
		}
		log.Warn("replacing the damaged wireguard key", "file", file)
	} else if !errors.Is(err, os.ErrNotExist) {
		return wgtypes.Key{}, fmt.Errorf("read the WireGuard key: %w", err)
	}
	key, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		return key, fmt.Errorf("generate a WireGuard key: %w", err)
	}
	return key, atomicfile.Write(file, []byte(key.String()+"\n"), 0o600)
}

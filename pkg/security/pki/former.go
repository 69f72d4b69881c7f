package pki

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// maxFormer bounds how many former secrets a server knows again.
const maxFormer = 64

// FormerTokens are the hashes of the secrets that the tokens of this site had before they were rotated, the newest last. Settings may
// still hold one of them, which tells them from the token of another site.
func FormerTokens(dataDir string) ([]string, error) {
	data, err := readBounded(PathsIn(dataDir).FormerTokens)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the former tokens: %w", err)
	}
	return strings.Fields(string(data)), nil
}

// AddFormerTokens adds to them.
func AddFormerTokens(dataDir string, hashes ...string) error {
	known, err := FormerTokens(dataDir)
	if err != nil || len(hashes) == 0 {
		return err
	}
	known = slices.DeleteFunc(known, func(h string) bool { return slices.Contains(hashes, h) })
	known = append(known, hashes...)
	known = known[max(0, len(known)-maxFormer):]
	path := PathsIn(dataDir).FormerTokens
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("write the former tokens: %w", err)
	}
	_, err = atomicfile.WriteIfChanged(path, []byte(strings.Join(known, "\n")+"\n"), 0o600)
	return err
}

func wasToken(dataDir, secret string) (bool, error) {
	known, err := FormerTokens(dataDir)
	return slices.Contains(known, hashOfSecret(secret)), err
}

func hashOfSecret(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

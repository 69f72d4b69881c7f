// Package download serves the installer and the atoll binaries, so that a node needs no server besides the hub.
//
// New nodes fetch a binary by architecture. Sites that upgrade fetch it by the digest in their ClusterVersion.
// Adopted clusters pull an image that the hub builds from the agent's binary.
package download

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/pkg/remedy"
)

// Binaries finds the binaries that the hub offers.
type Binaries struct {
	dir string

	mu   sync.Mutex
	sums map[string]checksum // by path
}

type checksum struct {
	size     int64
	modified int64
	hex      string
}

// NewBinaries offers the binaries in dir and its subdirectories. If dir is empty, it offers the running binary.
func NewBinaries(dir string) *Binaries { return &Binaries{dir: dir, sums: map[string]checksum{}} }

// path returns the binary for an architecture.
func (b *Binaries) path(arch string) (string, error) {
	if b.dir != "" {
		path := filepath.Join(b.dir, "atoll-linux-"+arch)
		if _, err := os.Stat(path); err != nil {
			return "", remedy.Wrap(fmt.Errorf("this hub has no binary for %s", arch), "put atoll-linux-%s into %s, the directory of --binaries", arch, b.dir)
		}
		return path, nil
	}
	if arch != runtime.GOARCH {
		return "", remedy.Wrap(fmt.Errorf("this hub has no binary for %s", arch), "give the hub a directory with atoll-linux-%s: --binaries", arch)
	}
	return os.Executable()
}

// sha256 returns a file's checksum, cached until its size or modification time changes.
func (b *Binaries) sha256(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if s, ok := b.sums[path]; ok && s.size == info.Size() && s.modified == info.ModTime().UnixNano() {
		return s.hex, nil
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return "", err
	}
	s := checksum{info.Size(), info.ModTime().UnixNano(), hex.EncodeToString(hash.Sum(nil))}
	b.sums[path] = s
	return s.hex, nil
}

// ByChecksum returns the path of the binary with a SHA-256, given in hex.
func (b *Binaries) ByChecksum(checksum string) (string, bool) {
	files := []string{}
	if b.dir == "" {
		if own, err := os.Executable(); err == nil {
			files = append(files, own)
		}
	} else {
		for _, pattern := range []string{"atoll-linux-*", "*/atoll-linux-*"} {
			found, _ := filepath.Glob(filepath.Join(b.dir, pattern)) // the patterns are valid
			files = append(files, found...)
		}
	}
	i := slices.IndexFunc(files, func(file string) bool {
		has, err := b.sha256(file)
		return err == nil && has == checksum
	})
	if i < 0 {
		return "", false
	}
	return files[i], true
}

// Check returns an error if a bundle names a binary that sites could not download. Bundles that are already assigned
// (by site and app) are not checked again.
func (b *Binaries) Check(rendered *render.Result, assigned map[string]map[string]wire.Digest) error {
	had := map[wire.Digest]bool{}
	for _, apps := range assigned {
		for _, digest := range apps {
			had[digest] = true
		}
	}
	for digest, data := range rendered.Bundles {
		if had[digest] || !bytes.Contains(data, []byte(`"ClusterVersion"`)) {
			continue
		}
		bundle, err := wire.DecodeBundle(data)
		if err != nil {
			return err
		}
		for _, o := range bundle.Objects {
			if o["kind"] != "ClusterVersion" {
				continue
			}
			spec, _ := o["spec"].(map[string]any)
			byArch, _ := spec["programs"].(map[string]any)
			for arch, binary := range byArch {
				one, _ := binary.(map[string]any)
				checksum, _ := one["sha256"].(string)
				if _, here := b.ByChecksum(checksum); one["url"] == nil && !here && !strings.Contains(checksum, "${") {
					return remedy.Wrap(fmt.Errorf("app %s: the ClusterVersion names no url, and this hub has no binary for %s with the SHA-256 %s", bundle.App, arch, checksum),
						"put that atoll-linux-%s into the directory of the hub's --binaries, or a subdirectory", arch)
				}
			}
		}
	}
	return nil
}

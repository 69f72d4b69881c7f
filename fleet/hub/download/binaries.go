// Package download serves the installer and the atoll binaries, so that a node needs no server besides the hub.
//
// New nodes fetch a binary by architecture. Sites that upgrade fetch it by the digest in their ClusterVersion.
// Adopted clusters pull an image that the hub builds from the agent's binary.
package download

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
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
	"github.com/atollhq/atoll/internal/remedy"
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
	unfit    error // why the file cannot run a node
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

func (b *Binaries) sha256(path string) (string, error) {
	s, err := b.inspect(path)
	return s.hex, err
}

// inspect reads a file. The result is cached until the file's size or modification time changes.
func (b *Binaries) inspect(path string) (checksum, error) {
	f, err := os.Open(path)
	if err != nil {
		return checksum{}, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return checksum{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if s, ok := b.sums[path]; ok && s.size == info.Size() && s.modified == info.ModTime().UnixNano() {
		return s, nil
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return checksum{}, err
	}
	var arch string // any, unless the file's name promises one
	if name := binaryName.FindStringSubmatch(filepath.Base(path)); name != nil {
		arch = name[1]
	}
	s := checksum{info.Size(), info.ModTime().UnixNano(), hex.EncodeToString(hash.Sum(nil)), checkRunnable(f, arch)}
	b.sums[path] = s
	return s, nil
}

// ByChecksum returns the path of the binary with a SHA-256, given in hex, unless that binary cannot run a node.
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
		has, err := b.inspect(file)
		return err == nil && has.hex == checksum && (has.unfit == nil || errors.Is(has.unfit, errForeign))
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
						"put that atoll-linux-%s into the directory of the hub's --binaries, or a subdirectory; it must come from `make dist` or `make build`", arch)
				}
			}
		}
	}
	return nil
}

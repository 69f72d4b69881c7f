// Package media builds the installer image: a GPT disk with Debian's signed boot chain and a Debian system that copies
// itself to an empty disk. The scripts debian.sh and image.sh run on the build machine, those in files on the target.
package media

import (
	"context"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/spare"
	"github.com/atollhq/atoll/internal/remedy"
)

var (
	//go:embed debian.sh
	debianScript string
	//go:embed image.sh
	imageScript string
	//go:embed files
	files embed.FS
)

// cacheLifetime bounds how many security updates a new image can lack.
const cacheLifetime = 7 * 24 * time.Hour

// suites has the Debian releases that an image can have, by number.
var suites = map[string]string{"12": "bookworm", "13": "trixie"}

// Image describes what to build.
type Image struct {
	Output, Cache          string
	Release, Kernel        string
	Mirror, SecurityMirror string
	MirrorKey              []byte // from ReadMirrorKey
	Packages, KernelArgs   []string
	Seed                   spare.Seed
	Binary                 func(context.Context, io.Writer) error
	Progress               func(step string)
}

// Build writes the image. Output appears only when it is complete. Call Check and CheckHost first.
func (i Image) Build(ctx context.Context) (err error) {
	if i.Cache, err = filepath.Abs(i.Cache); err != nil {
		return err
	}
	if err := os.MkdirAll(i.Cache, 0o700); err != nil {
		return err
	}
	work, err := os.MkdirTemp(i.Cache, "build-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	out, err := os.CreateTemp(filepath.Dir(i.Output), ".atoll-media-")
	if err != nil {
		return remedy.Wrap(err, "name a file in a directory that exists")
	}
	defer func() { _, _ = out.Close(), os.Remove(out.Name()) }() // synced and renamed, unless the build has failed
	target, err := filepath.Abs(out.Name())
	if err = errors.Join(err, os.Symlink(target, filepath.Join(work, "image"))); err != nil {
		return err
	}

	i.Progress("downloading atoll from the hub")
	if err := i.writeFiles(ctx, work); err != nil {
		return fmt.Errorf("download atoll: %w", err)
	}
	root, err := i.debian(ctx, work)
	if err != nil {
		return remedy.Wrap(fmt.Errorf("install Debian: %w", err), "check --mirror, --mirror-key and --package, and that %s has 3 GB free and allows programs and devices", i.Cache)
	}
	i.Progress("writing the image")
	if err := runScript(ctx, work, imageScript, root); err != nil {
		return fmt.Errorf("write the image: %w", err)
	}
	if err := errors.Join(out.Chmod(0o644), out.Sync()); err != nil {
		return err
	}
	return os.Rename(target, i.Output)
}

func (i Image) writeFiles(ctx context.Context, work string) error {
	dir := filepath.Join(work, "files")
	scripts, err := fs.Glob(files, "files/*")
	err = errors.Join(err, os.CopyFS(work, files))
	for _, name := range scripts {
		err = errors.Join(err, os.Chmod(filepath.Join(work, name), 0o755))
	}
	// Nobody at a site can answer a prompt of fsck or of the initramfs.
	args := strings.Join(append([]string{"panic=30", "fsck.repair=yes"}, i.KernelArgs...), " ")
	for name, text := range map[string]string{"hub": i.Seed.Hub, "hub-ca.crt": string(i.Seed.Roots), "kernel-args": args} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	if err != nil {
		return err
	}
	binary, err := os.OpenFile(filepath.Join(dir, "atoll"), os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	return errors.Join(i.Binary(ctx, binary), binary.Close())
}

// debian returns the directory of a Debian root, from the cache if that has a recent one.
func (i Image) debian(ctx context.Context, work string) (string, error) {
	args := append([]string{suites[i.Release], i.Kernel, i.Mirror, i.SecurityMirror}, i.Packages...)
	sum := sha256.Sum256([]byte(debianScript + strings.Join(args, " ") + string(i.MirrorKey)))
	cached, fresh := filepath.Join(i.Cache, fmt.Sprintf("debian-%x", sum[:6])), filepath.Join(work, "debian")
	if info, err := os.Stat(cached); err == nil && time.Since(info.ModTime()) < cacheLifetime {
		i.Progress("using Debian as of " + info.ModTime().Format(time.DateOnly) + " from " + cached)
		return cached, nil
	}
	i.Progress("installing Debian into the cache; this takes several minutes, and is safe to interrupt")
	if err := os.WriteFile(filepath.Join(work, "mirror-key.gpg"), i.MirrorKey, 0o600); err != nil {
		return "", err
	}
	if err := runScript(ctx, work, debianScript, append([]string{fresh}, args...)...); err != nil {
		return "", err
	}
	if err := os.Rename(cached, filepath.Join(work, "stale")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	return cached, os.Rename(fresh, cached)
}

// runScript uses namespaces so that no mount and no process outlives an interrupted build.
func runScript(ctx context.Context, dir, script string, args ...string) error {
	cmd := exec.CommandContext(ctx, "unshare", append([]string{"--mount", "--pid", "--kill-child", "bash", "-c", script, "media"}, args...)...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		return fmt.Errorf("%w:\n%s", err, strings.Join(lines[max(0, len(lines)-10):], "\n"))
	}
	return nil
}

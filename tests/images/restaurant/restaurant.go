// Package restaurant is a shop of ordinary software: Debian's Redis and mosquitto, and an order API and clients on the
// LAN in Node.js, whose libraries have their defaults. It runs beside the PostgreSQL of the tests' shop.
package restaurant

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/tests/images"
)

// Manifest has the apps "orders", "cache" and "broker". It names no namespace.
//
//go:embed restaurant.yaml
var Manifest []byte

//go:embed orders.js lan.js package.json
var scripts embed.FS

// Build writes the script of LAN to dir, and packs the image of Manifest there. `scripts/peers Restaurant` puts the npm
// packages into dir, and unpacks Debian's below dir/debian. It returns the archive's path.
func Build(ctx context.Context, dir string) (string, error) {
	root := images.Root{"/etc/mosquitto.conf": []byte("listener 1883\nallow_anonymous true\n")}
	if err := errors.Join(addServers(ctx, root, filepath.Join(dir, "debian", "root")), addApp(ctx, root, dir)); err != nil {
		return "", fmt.Errorf("build the restaurant's image: %w", err)
	}
	var archive bytes.Buffer
	if err := root.Pack(&archive, images.Image{Ref: "registry.atoll.test/restaurant:1", User: "1000:1000"}); err != nil {
		return "", err
	}
	path := filepath.Join(dir, "restaurant.tar")
	_, err := atomicfile.WriteIfChanged(path, archive.Bytes(), 0o644)
	return path, err
}

// LAN returns the command line of the clients on the LAN, after Build.
func LAN(dir, address string) []string {
	return []string{"node", filepath.Join(dir, "lan.js"), address}
}

func addServers(ctx context.Context, root images.Root, debian string) error {
	libraries, err := images.LibraryPath(debian)
	if err != nil {
		return err
	}
	return errors.Join(
		root.AddUnpacked(ctx, debian, "/usr/bin/redis-server", libraries),
		root.AddUnpacked(ctx, debian, "/usr/sbin/mosquitto", libraries),
	)
}

func addApp(ctx context.Context, root images.Root, dir string) error {
	node, err := exec.LookPath("node")
	if err != nil {
		return err
	}
	if err := root.AddLinked(ctx, node); err != nil {
		return err
	}
	binary := root[node]
	delete(root, node)
	root["/bin/node"] = binary
	if err := addFiles(root, os.DirFS(dir), "node_modules"); err != nil {
		return err
	}
	if err := addFiles(root, scripts, "."); err != nil {
		return err
	}
	_, err = atomicfile.WriteIfChanged(filepath.Join(dir, "lan.js"), root["/app/lan.js"], 0o644)
	return err
}

// addFiles copies the regular files below a directory to /app.
func addFiles(root images.Root, from fs.FS, dir string) error {
	return fs.WalkDir(from, dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			root["/app/"+name], err = fs.ReadFile(from, name)
		}
		return err
	})
}

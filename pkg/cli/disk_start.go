package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/security/unlock"
)

// diskStart unlocks a node's disk. That precedes the node itself, because the node's settings are encrypted too.
type diskStart struct {
	c    *cli.Context
	role config.Role // empty for a command, which does not wait for a locked disk
	log  *slog.Logger

	disk    *unlock.Disk // nil without encryption
	stop    context.CancelFunc
	serving sync.WaitGroup
}

// load returns the settings, after unlocking the disk if it is encrypted.
func (d *diskStart) load() (*config.Loaded, error) {
	read := func() (*config.Loaded, error) {
		return config.Load(config.NewInput(d.c, d.role, os.Environ(), os.Hostname))
	}
	loaded, err := read()
	vault, installed := unlock.Installed()
	if !installed {
		vault = unlock.At(loaded.Config.DataDir)
	}
	if installed || vault.Encrypted() {
		if err := d.open(vault); err != nil {
			return nil, err
		}
		if err := loadServiceEnviron(); err != nil {
			return nil, err
		}
		if loaded, err = read(); err == nil {
			err = checkAgainstVault(loaded.Config, vault)
		}
	}
	if err != nil {
		return nil, argument.Wrong(err)
	}
	return loaded, nil
}

// loadServiceEnviron stands in for the init system, which cannot read an encrypted environment file at boot. The
// variables must be in the process's environment, where containerd and HTTP clients look for a proxy.
func loadServiceEnviron() error {
	for _, pair := range config.ServiceEnviron(config.ServiceFile) {
		name, value, _ := strings.Cut(pair, "=")
		if _, set := os.LookupEnv(name); set {
			continue
		}
		if err := os.Setenv(name, value); err != nil {
			return fmt.Errorf("set %q from the service's environment file: %w", name, err)
		}
	}
	return nil
}

func checkAgainstVault(cfg config.Config, vault unlock.Vault) error {
	if unlock.At(cfg.DataDir) != vault {
		return remedy.Wrap(fmt.Errorf("data-dir is %s, but this node's encrypted data is in %s", cfg.DataDir, vault.DataDir),
			"set data-dir back; to move the data, replace the node")
	}
	if !cfg.EncryptsDisk() {
		return remedy.Wrap(errors.New("this node's data is encrypted, but disk-encryption is off"),
			"set disk-encryption and disk-recipient again; to end encryption, replace the node")
	}
	return nil
}

// create encrypts a new node, if its settings ask for that.
func (d *diskStart) create(cfg config.Config) error {
	if d.disk != nil || !cfg.EncryptsDisk() {
		return nil
	}
	vault := unlock.At(cfg.DataDir)
	if err := vault.Create(cfg.DiskRecipients); err != nil {
		return fmt.Errorf("encrypt the disk: %w", err)
	}
	return d.open(vault)
}

// attach hands an encrypted disk to the node, and applies the settings to the disk.
func (d *diskStart) attach(n *node.Node, cfg config.Config, log *slog.Logger) error {
	if d.disk == nil {
		return nil
	}
	n.UseDisk(d.disk)
	if cfg.Hub != "" {
		n.Invite(diskHubGuest(cfg, d.disk))
	}
	if cfg.DiskEncryption != unlock.ModePeers { // nobody needs this node's port any more
		d.close()
	}
	settings := unlock.Settings{Display: unlock.Display{Node: cfg.NodeName}, Mode: cfg.DiskEncryption, Recipients: cfg.DiskRecipients}
	if cfg.Role == config.Server && !cfg.Disabled(config.StatusPage) {
		settings.Page = net.JoinHostPort(cfg.BindAddress.String(), strconv.Itoa(cfg.HTTPSPort))
	}
	d.disk.Log = log.With("component", "disk")
	return d.disk.Configure(settings)
}

func (d *diskStart) open(vault unlock.Vault) error {
	if os.Geteuid() != 0 {
		return remedy.Wrap(errors.New("unlocking the disk needs the rights of root"), "run this with sudo")
	}
	ctx, stop := context.WithCancel(d.c.Context)
	d.stop = stop
	d.disk = &unlock.Disk{Vault: vault, LAN: unlock.LAN{Broadcasts: unlock.Broadcasts}, Hub: callHubForDisk, Log: d.log.With("component", "disk")}
	d.serving.Go(func() { d.disk.Serve(ctx) })
	err := d.disk.Unlock(ctx)
	if err == nil {
		return nil
	} else if d.role == "" {
		return lockedError(err)
	}
	return awaitUnlock(ctx, d.disk, d.role, err)
}

func (d *diskStart) close() {
	if d.stop != nil {
		d.stop()
		d.serving.Wait()
	}
}

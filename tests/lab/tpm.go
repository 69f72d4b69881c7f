package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
)

// OwnerKey returns the file with the age key that opens every encrypted disk of the lab.
func (l *Lab) OwnerKey() string { return filepath.Join(l.dir, "owner.key") }

func (l *Lab) owner() (*age.X25519Identity, error) {
	text, err := os.ReadFile(l.OwnerKey())
	if err == nil {
		return age.ParseX25519Identity(strings.TrimSpace(string(text)))
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, err
	}
	return key, os.WriteFile(l.OwnerKey(), []byte(key.String()+"\n"), 0o600)
}

// Encrypt sets atoll's disk-encryption from the next start on. An unencrypted node also needs Blank, which then gives
// it a file system that can be encrypted, and a TPM.
func (n *Node) Encrypt(mode string) error {
	return n.update(func(r *nodeRecord) error { return n.encrypt(&r.Config, mode) })
}

func (n *Node) encrypt(c *Config, mode string) error {
	owner, err := n.site.lab.owner()
	if err != nil {
		return err
	}
	c.TPM = true
	c.Env = slices.DeleteFunc(slices.Clone(c.Env), func(v string) bool { return strings.HasPrefix(v, "ATOLL_DISK_") })
	c.Env = append(c.Env, "ATOLL_DISK_ENCRYPTION="+mode, "ATOLL_DISK_RECIPIENT="+owner.Recipient().String())
	return nil
}

func (o Options) checkEncryption() error {
	if o.Encrypt == "" {
		return nil
	}
	if o.DiskMB == 0 {
		return remedy.Wrap(errors.New("encryption needs a disk for each node"), "add --disk 4000")
	}
	if _, err := exec.LookPath("swtpm"); err != nil {
		return remedy.Wrap(err, "install the package swtpm")
	}
	return nil
}

// Storage returns what a thief gets with the node's disk: the image of /var, and the directory with everything else.
func (n *Node) Storage() (image, root string) { return n.diskImage(), n.root() }

// ReplaceTPM cuts the power and gives the node a new TPM, as if its disk had been put into another machine.
func (n *Node) ReplaceTPM(ctx context.Context) error {
	if err := n.Kill(ctx); err != nil {
		return err
	}
	return os.RemoveAll(n.tpmDir())
}

func (n *Node) tpmDir() string    { return filepath.Join(n.dir(), "tpm") }
func (n *Node) tpmSocket() string { return filepath.Join(n.tpmDir(), "socket") }

// startTPM runs swtpm outside the node's control groups, so that its memory does not count as the node's.
func (n *Node) startTPM(ctx context.Context, lab record, r *nodeRecord) (err error) {
	if !r.Config.TPM {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, powerOnTimeout)
	defer cancel()
	if err := errors.Join(r.stopTPM(ctx), os.MkdirAll(n.tpmDir(), 0o700), os.RemoveAll(n.tpmSocket()), keepFiles()); err != nil {
		return err
	}
	// The paths are relative, because that of a socket is limited to 107 bytes.
	cmd := exec.Command("swtpm", "socket", "--tpm2", "--tpmstate", "dir=.", "--server", "type=unixio,path=socket",
		"--flags", "not-need-init,startup-clear", "--log", "file=log")
	cmd.Dir, cmd.SysProcAttr = n.tpmDir(), &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the TPM: %w", err)
	}
	go func() { _ = cmd.Wait() }() // no zombie while this process lives
	if r.TPM, err = identify(cmd.Process.Pid); err == nil {
		err = errors.Join(lab.Tree.Join(holdGroup, cmd.Process.Pid), n.save(*r))
	}
	if err != nil {
		return errors.Join(err, cmd.Process.Kill())
	}
	return poll(ctx, func() error { _, err := os.Stat(n.tpmSocket()); return err })
}

// stopTPM is a power cut for the TPM too: it gets no TPM2_Shutdown.
func (r *nodeRecord) stopTPM(ctx context.Context) error {
	return poll(ctx, func() error {
		if !r.TPM.alive() {
			return nil
		}
		return errors.Join(errors.New("swtpm still runs"), unix.Kill(r.TPM.PID, unix.SIGKILL))
	})
}

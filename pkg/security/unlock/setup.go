package unlock

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

const checkTPM = "enable the TPM 2.0 in the firmware's setup; if another system has set an owner password, clear the TPM there"

// Create makes the keys of a new node. Nothing is encrypted until a Disk has recovered the key from the TPM, which
// shows that the next boot can.
func (v Vault) Create(recipients []string) error {
	if err := errors.Join(v.checkBlank(), v.checkSwap()); err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(v.dir()), 0o755), os.MkdirAll(v.dir(), 0o700)); err != nil {
		return remedy.Wrap(err, "run this as root, on a writable file system")
	}
	return v.exclusively(func() (err error) {
		if v.Encrypted() {
			return nil
		}
		var k key
		_, _ = rand.Read(k[:]) // never fails
		if _, err := addKey(v.dir(), k); err != nil {
			return err
		}
		if err := v.wrapForOwner(k, recipients); err != nil {
			return err
		}
		r := record{Recipients: recipients}
		if r.Seed, err = tpmAt(v.TPM).seal(k.seed()); err == nil {
			err = tpmAt(v.TPM).store(k.share())
		}
		if err != nil {
			return remedy.Wrap(err, checkTPM)
		}
		return errors.Join(v.write(r), atomicfile.SyncDir(filepath.Dir(v.dir())))
	})
}

// checkBlank refuses a node that has run, because its secrets would stay in the disk's free blocks.
func (v Vault) checkBlank() error {
	if _, encrypted := policyOf(v.DataDir); encrypted {
		return remedy.Wrap(fmt.Errorf("%s is encrypted, but its keys are not in %s", v.DataDir, v.dir()),
			"restore the vault, or remove the data directory to begin as a new node")
	}
	for _, dir := range []string{v.DataDir + "/server/db", v.DataDir + "/server/tls", v.DataDir + "/agent/tls", filepath.Join(v.Root, "var/lib/kubelet/pods")} {
		if entries, _ := os.ReadDir(dir); len(entries) > 0 {
			return remedy.Wrap(fmt.Errorf("this node has run without encryption (%s exists), and cannot be encrypted in place", dir),
				"remove disk-encryption and disk-recipient; to convert a site, reinstall one node at a time on an erased disk")
		}
	}
	var stat unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, v.DataDir, 0, 0, &stat) == nil && stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		return remedy.Wrap(fmt.Errorf("%s is a mount point, which cannot be encrypted", v.DataDir), "set data-dir to a directory below it")
	}
	return nil
}

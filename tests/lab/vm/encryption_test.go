package vm_test

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// TestEncryptedDisk covers what the lab's nodes lack: the kernel's TPM driver, and Debian's build of fscrypt.
func TestEncryptedDisk(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.VM)
	h, root := prepareGeneric(t)
	owner, err := age.GenerateX25519Identity()
	must(t, err)
	dir := t.TempDir()
	data := filepath.Join(dir, "data.img")
	must(t, exec.CommandContext(t.Context(), "/sbin/mkfs.ext4", "-q", "-b", "4096", "-O", "encrypt", data, "32M").Run())
	m := vm.Machine{
		CPUs: 1, MemoryMB: 1024, TPM: true, State: t.TempDir(), Disk: filepath.Join(dir, "disk.img"), Devices: []vm.Device{vm.NVMe("data", data)},
		Files: map[string]string{"/atoll": cmp.Or(os.Getenv("ATOLL_E2E_BINARY"), filepath.Join(root, "bin", "atoll"))},
	}
	const mount = "modprobe -a crct10dif_generic crc64_rocksoft_generic nvme ecb xts cts; mkdir -p /data; mount -t ext4 /dev/nvme0n1 /data"
	unlock := "/atoll disk init --data-dir /data/atoll --disk-encryption tpm --disk-recipient " + owner.Recipient().String()

	g := start(t, h, m)
	expect(t, g, mount, "")
	expect(t, g, unlock+" && echo marker >/etc/atoll/secret && sync", "")
	g.Kill()

	g = start(t, h, m)
	expect(t, g, "! "+unlock+" 2>&1", "mount the disk that holds /data/atoll.vault")
	expect(t, g, mount, "")
	expect(t, g, "test ! -e /etc/atoll/secret", "")
	expect(t, g, unlock+" && cat /etc/atoll/secret", "marker")
}

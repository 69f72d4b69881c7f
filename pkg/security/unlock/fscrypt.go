package unlock

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/remedy"
)

// keyID is the kernel's hash of a key, by which a directory's policy names the key.
type keyID [unix.FSCRYPT_KEY_IDENTIFIER_SIZE]byte

func withDir(path string, f func(*os.File) error) error {
	dir, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	return f(dir)
}

func ioctl[T any](path string, request uintptr, arg *T) error {
	return withDir(path, func(dir *os.File) error {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, dir.Fd(), request, uintptr(unsafe.Pointer(arg))); errno != 0 {
			return errno
		}
		return nil
	})
}

// addKey gives the key to the file system of dir, which keeps the key until it is unmounted.
func addKey(dir string, k key) (keyID, error) {
	arg := struct {
		unix.FscryptAddKeyArg
		raw key
	}{raw: k}
	arg.Key_spec.Type, arg.Raw_size = unix.FSCRYPT_KEY_SPEC_TYPE_IDENTIFIER, uint32(len(k))
	err := ioctl(dir, unix.FS_IOC_ADD_ENCRYPTION_KEY, &arg)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOTTY) {
		return keyID{}, remedy.Wrap(fmt.Errorf("the file system of %s does not support encryption", dir),
			"use ext4 made with `mkfs.ext4 -O encrypt`, or run `tune2fs -O encrypt DEVICE` on an existing ext4")
	} else if err != nil {
		return keyID{}, fmt.Errorf("add the key to the file system of %s: %w", dir, err)
	}
	return keyID(arg.Key_spec.U[:]), nil
}

// policyOf returns the key that encrypts dir, if any.
func policyOf(dir string) (keyID, bool) {
	var arg struct {
		size   uint64
		policy unix.FscryptPolicyV2
	}
	arg.size = uint64(unsafe.Sizeof(arg.policy))
	err := ioctl(dir, unix.FS_IOC_GET_ENCRYPTION_POLICY_EX, &arg)
	return arg.policy.Master_key_identifier, err == nil
}

// encryptDir creates dir if necessary, and gives it the policy. Errors: unix.ENOTEMPTY for unencrypted content.
func encryptDir(dir string, id keyID, mode os.FileMode) error {
	if has, ok := policyOf(dir); ok && has == id {
		return nil
	} else if ok {
		return remedy.Wrap(fmt.Errorf("%s is encrypted with another key", dir), "restore the vault that belongs to it, or remove the directory")
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	policy := unix.FscryptPolicyV2{
		Version: unix.FSCRYPT_POLICY_V2, Flags: unix.FSCRYPT_POLICY_FLAGS_PAD_32, Master_key_identifier: id,
		Contents_encryption_mode: unix.FSCRYPT_MODE_AES_256_XTS, Filenames_encryption_mode: unix.FSCRYPT_MODE_AES_256_CTS,
	}
	if err := ioctl(dir, unix.FS_IOC_SET_ENCRYPTION_POLICY, &policy); err != nil {
		return fmt.Errorf("encrypt %s: %w", dir, err)
	}
	return withDir(dir, (*os.File).Sync)
}

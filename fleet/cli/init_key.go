package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// ownerRecipient returns the public key to which a new fleet's backups are encrypted: the given one, or that of the
// user's own key, which is made if it is missing. That key lies beside the login, so that no commit can include it.
func ownerRecipient(log io.Writer, given string) (string, error) {
	const giveKey = "give the public key that age-keygen prints: --backup-recipient age1..."
	if given != "" {
		if _, err := age.ParseX25519Recipient(given); err != nil { // the error may quote a secret key
			return "", argument.Wrong(remedy.Wrap(errors.New("--backup-recipient is not an age public key"), giveKey))
		}
		return given, nil
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", remedy.Wrap(fmt.Errorf("find a place for the key of the backups: %w", err), "set HOME, or "+giveKey)
	}
	path := filepath.Join(dir, "atoll", "owner.txt")
	key, err := readOwnerKey(path)
	if errors.Is(err, fs.ErrNotExist) {
		key, err = makeOwnerKey(path)
	}
	if err != nil {
		return "", remedy.Wrap(fmt.Errorf("prepare the key of the backups: %w", err), giveKey)
	}
	fmt.Fprintf(log, "The sites' backups are encrypted to the key in %s. Keep a copy elsewhere: without it, no lost site can be restored.\n", path)
	return key.Recipient().String(), nil
}

func readOwnerKey(path string) (*age.X25519Identity, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()                                   // only read
	keys, _ := age.ParseIdentities(io.LimitReader(file, maxKeyFileBytes)) // the error may quote the key
	for _, key := range keys {
		if x, ok := key.(*age.X25519Identity); ok {
			return x, nil
		}
	}
	return nil, fmt.Errorf("%s has no line AGE-SECRET-KEY-1", path)
}

// makeOwnerKey links the file into place, so that two commands at once cannot replace each other's key.
func makeOwnerKey(path string) (*age.X25519Identity, error) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	draft := path + "." + key.Recipient().String()
	if err := atomicfile.Write(draft, fmt.Appendf(nil, "# public key: %s\n%s\n", key.Recipient(), key), 0o600); err != nil {
		return nil, err
	}
	if err = os.Link(draft, path); errors.Is(err, fs.ErrExist) {
		err = nil
	}
	if err := errors.Join(err, os.Remove(draft), atomicfile.SyncDir(filepath.Dir(path))); err != nil {
		return nil, err
	}
	return readOwnerKey(path)
}

package unlock

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	useOwnerKey     = "unlock with the owner's key: `sudo atoll disk unlock --identity FILE`"
	maxKeyFileBytes = 64 << 10
)

func (v Vault) wrapForOwner(k key, recipients []string) error {
	to, err := age.ParseRecipients(strings.NewReader(strings.Join(recipients, "\n")))
	if err != nil {
		return remedy.Wrap(fmt.Errorf("read disk-recipient: %w", err), "give the public key that `age-keygen -y FILE` prints")
	}
	var out bytes.Buffer
	armored := armor.NewWriter(&out)
	w, err := age.Encrypt(armored, to...)
	if err != nil {
		return fmt.Errorf("encrypt for disk-recipient: %w", err)
	}
	_, err = w.Write(k.text())
	if err := errors.Join(err, w.Close(), armored.Close()); err != nil {
		return err
	}
	return replace(v.ownerFile(), out.Bytes())
}

// UnlockAsOwner makes the files readable, and neither uses the TPM nor mounts anything. secret holds the owner's age
// identity, or the decrypted content of owner.age.
func (v Vault) UnlockAsOwner(secret io.Reader) error {
	if !v.Encrypted() {
		return remedy.Wrap(fmt.Errorf("%w: there is no %s", ErrNotEncrypted, v.dir()), "run this with sudo, and name the directory with --data-dir")
	}
	if _, err := v.read(); final(err) {
		return err
	}
	text, err := io.ReadAll(io.LimitReader(secret, maxKeyFileBytes))
	if err != nil {
		return fmt.Errorf("read the owner's key: %w", err)
	}
	k, ok := parseKey(text)
	if !ok {
		if k, err = v.unwrap(text); err != nil {
			return err
		}
	}
	id, err := addKey(v.dir(), k)
	if err != nil {
		return err
	}
	if want, _ := policyOf(v.hostDir()); id != want {
		return remedy.Wrap(errors.New("the key belongs to another disk"), "decrypt this disk's %s", v.ownerFile())
	}
	_, err = atomicfile.WriteIfChanged(v.keyFile(), k.text(), 0o600) // a waiting node looks for this file
	return err
}

func (v Vault) unwrap(identityFile []byte) (k key, err error) {
	identities, err := age.ParseIdentities(bytes.NewReader(identityFile))
	if err != nil { // not wrapped, because the error may quote the key
		return k, remedy.Wrap(errors.New("the input is neither an age identity nor a disk key"),
			"give the file that age-keygen wrote, or the output of `age -d` for %s", v.ownerFile())
	}
	wrapped, err := os.ReadFile(v.ownerFile())
	if err != nil {
		return k, err
	}
	plain, err := age.Decrypt(armor.NewReader(bytes.NewReader(wrapped)), identities...)
	if err != nil {
		return k, remedy.Wrap(fmt.Errorf("decrypt %s: %w", v.ownerFile(), err), "use the identity of a recipient that %s lists", v.recordFile())
	}
	text, err := io.ReadAll(io.LimitReader(plain, maxKeyFileBytes))
	k, ok := parseKey(text)
	if err != nil || !ok {
		return k, fmt.Errorf("%s is damaged", v.ownerFile())
	}
	return k, nil
}

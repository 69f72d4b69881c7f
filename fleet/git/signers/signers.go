// Package signers verifies the signatures of Git commits against a list of SSH and OpenPGP public keys.
//
// Keys are judged at the time of the verification, never at a commit's or a signature's own date, which the holder of
// an expired key can choose. Errors quote no input, because a Source may name a Secret that holds something else.
package signers

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/ProtonMail/go-crypto/openpgp"

	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// The limits of the input.
const (
	MaxBytes          = 1 << 20 // of all key files, as of any Secret
	MaxKeys           = 1000
	MaxSignatureBytes = 16 << 10
)

const (
	exportKeys = "give public keys: a .pub, authorized_keys or allowed_signers file, or the output of `gpg --armor --export`"
	signAgain  = "sign with a listed key: git commit --amend --no-edit -S, or add a signed commit: git commit --allow-empty -S"
)

// ErrNotListed is wrapped by the error for a signature of an unknown key.
var ErrNotListed = errors.New("not listed")

// List holds the keys that may sign.
type List struct {
	ssh []sshKey
	pgp openpgp.EntityList
}

// Parse reads key files, by name. One file may mix the formats. Anything unreadable is an error, and so is a list
// without a key.
func Parse(files map[string][]byte) (*List, error) {
	list, size := &List{}, 0
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if size += len(files[name]); size > MaxBytes {
			return nil, remedy.Wrap(fmt.Errorf("the keys take more than %s", prose.Bytes(MaxBytes)),
				"export OpenPGP keys with --export-options export-minimal")
		}
		if line, err := list.addFile(string(plaintext.Decode(files[name]))); err != nil {
			if remedy.Of(err) == "" {
				err = remedy.Wrap(err, exportKeys)
			}
			return nil, fmt.Errorf("%s, line %d: %w", name, line, err)
		}
	}
	if len(list.ssh)+len(list.pgp) == 0 {
		return nil, remedy.Wrap(errors.New("no key is listed"), exportKeys)
	}
	return list, nil
}

// addFile returns the number of the line at which it failed.
func (l *List) addFile(text string) (number int, err error) {
	var armored []string // the lines of an OpenPGP block that has not ended yet
	for line := range strings.Lines(text) {
		number++
		switch line = strings.TrimSpace(line); {
		case strings.Contains(line, "-----BEGIN") && strings.Contains(line, "PRIVATE KEY"):
			err = errors.New("this is a private key")
		case armored != nil && line == "-----END PGP PUBLIC KEY BLOCK-----":
			err, armored = l.addPGP(strings.Join(append(armored, line), "\n")), nil
		case armored != nil, line == "-----BEGIN PGP PUBLIC KEY BLOCK-----":
			armored = append(armored, line)
		case line != "" && line[0] != '#':
			err = l.addSSH(line)
		}
		if err == nil && len(l.ssh)+len(l.pgp) > MaxKeys {
			err = remedy.Wrap(fmt.Errorf("more than %d keys are listed", MaxKeys), "list only the keys that sign releases")
		}
		if err != nil {
			return number, err
		}
	}
	if armored != nil {
		return number, errors.New("the OpenPGP key has no END line")
	}
	return number, nil
}

// Describe names each key as Verify does, and adds why a key cannot sign now. usable counts the other keys.
func (l *List) Describe(now time.Time) (lines []string, usable int) {
	add := func(name, defect string) {
		if defect == "" {
			usable++
		} else {
			name += ", " + defect
		}
		lines = append(lines, name)
	}
	for _, key := range l.ssh {
		add(key.name, key.defect(now))
	}
	for _, entity := range l.pgp {
		add(pgpName(entity), pgpDefect(entity, now.Add(clockSkew)))
	}
	return lines, usable
}

// Verify returns the owner and fingerprint of the listed key that made an armored signature. The owner comes from the
// list, not from the commit.
func (l *List) Verify(signature, signed []byte, now time.Time) (signer string, err error) {
	switch {
	case len(signature) == 0:
		err = errors.New("it is not signed")
	case len(signature) > MaxSignatureBytes:
		err = fmt.Errorf("its signature is larger than %s", prose.Bytes(MaxSignatureBytes))
	case bytes.HasPrefix(signature, []byte("-----BEGIN SSH SIGNATURE-----")):
		signer, err = l.verifySSH(signature, signed, now)
	case bytes.HasPrefix(signature, []byte("-----BEGIN PGP SIGNATURE-----")):
		signer, err = l.verifyPGP(signature, signed, now)
	default:
		err = errors.New("its signature is neither SSH nor OpenPGP")
	}
	if err == nil || remedy.Of(err) != "" {
		return signer, err
	}
	if _, usable := l.Describe(now); usable == 0 {
		return "", remedy.Wrap(err, "no listed key can sign now: as an administrator, list a valid one with `atoll fleet source verify`")
	}
	return "", remedy.Wrap(err, signAgain)
}

// keyName cleans the owner, which is free text that reaches terminals.
func keyName(owner, fingerprint string) string {
	owner = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, owner)
	if owner == "" {
		return fingerprint
	}
	return prose.Truncate(owner, 100) + " (" + fingerprint + ")"
}

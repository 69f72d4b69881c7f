package signers

import (
	"bytes"
	"crypto"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	pgperrors "github.com/ProtonMail/go-crypto/openpgp/errors"
	"github.com/ProtonMail/go-crypto/openpgp/packet"

	"github.com/atollhq/atoll/internal/remedy"
)

// clockSkew is how far a signer's clock may be ahead: the library refuses a signature from the future, and a push
// follows its commit within seconds. Keys expire that much earlier.
const clockSkew = 5 * time.Minute

// addPGP reads one armored block. openpgp.ReadArmoredKeyRing would skip the keys that it cannot read.
func (l *List) addPGP(armored string) (err error) {
	defer refuseOnPanic(&err, "the OpenPGP key cannot be read: a packet is damaged")
	block, err := armor.Decode(strings.NewReader(armored))
	if err != nil {
		return errors.New("the OpenPGP key's armor is damaged")
	}
	for packets, first := packet.NewReader(block.Body), true; ; first = false {
		entity, err := openpgp.ReadEntity(packets)
		switch {
		case errors.Is(err, io.EOF) && !first:
			return nil
		case err != nil:
			return fmt.Errorf("the OpenPGP key cannot be read: %w", err)
		case entity.PrivateKey != nil:
			return errors.New("this is a private key")
		case len(l.pgp.KeysById(entity.PrimaryKey.KeyId)) > 0: // an older export would hide a revocation
			return remedy.Wrap(fmt.Errorf("%s is listed twice", pgpName(entity)), "keep only the newest export")
		}
		l.pgp = append(l.pgp, entity)
	}
}

// refuseOnPanic must be deferred. The library panics on some damaged packets, such as those with an empty subpacket, and
// a signature is read before anything is known about its author.
func refuseOnPanic(err *error, message string) {
	if recover() != nil {
		*err = errors.New(message)
	}
}

func pgpName(entity *openpgp.Entity) string {
	owner := ""
	if identity := entity.PrimaryIdentity(); identity != nil {
		owner = identity.Name
	}
	return keyName(owner, fmt.Sprintf("OpenPGP %X", entity.PrimaryKey.Fingerprint))
}

// pgpDefect is sshKey.defect for an OpenPGP key.
func pgpDefect(entity *openpgp.Entity, now time.Time) string {
	_, signs := entity.SigningKey(now)
	self, _ := entity.PrimarySelfSignature()
	switch {
	case signs:
		return ""
	case entity.Revoked(now):
		return "which is revoked"
	case self != nil && entity.PrimaryKey.KeyExpired(self, now):
		return "which has expired"
	}
	return "whose signing subkey is missing, expired or revoked"
}

func (l *List) verifyPGP(signature, signed []byte, now time.Time) (_ string, err error) {
	defer refuseOnPanic(&err, "its OpenPGP signature cannot be read")
	sig, body, err := readPGPSignature(signature)
	if err != nil {
		return "", errors.New("its OpenPGP signature cannot be read")
	}
	if !slices.Contains([]crypto.Hash{crypto.SHA224, crypto.SHA256, crypto.SHA384, crypto.SHA512, crypto.SHA3_256, crypto.SHA3_512}, sig.Hash) {
		return "", remedy.Wrap(fmt.Errorf("its OpenPGP signature uses the weak hash %s", sig.Hash), "put `digest-algo SHA256` into gpg.conf, and sign again")
	}
	config := &packet.Config{Time: func() time.Time { return now.Add(clockSkew) }}
	entity, err := openpgp.CheckDetachedSignature(l.pgp, bytes.NewReader(signed), bytes.NewReader(body), config)
	switch {
	case err == nil:
		return pgpName(entity), nil
	case errors.Is(err, pgperrors.ErrUnknownIssuer):
		return "", fmt.Errorf("it is signed by the OpenPGP key or subkey %016X, which is %w", *sig.IssuerKeyId, ErrNotListed)
	case errors.Is(err, pgperrors.ErrKeyRevoked):
		return "", fmt.Errorf("it is signed by %s, with a revoked key or subkey", pgpName(entity))
	case errors.Is(err, pgperrors.ErrKeyExpired):
		return "", remedy.Wrap(fmt.Errorf("it is signed by %s, with an expired key or subkey", pgpName(entity)),
			"extend the key and list its new export, or %s", signAgain)
	case errors.Is(err, pgperrors.ErrSignatureExpired):
		return "", remedy.Wrap(errors.New("its OpenPGP signature has expired, or is dated in the future"), "check the signer's clock, and sign again")
	}
	return "", errors.New("its OpenPGP signature does not match its content")
}

// readPGPSignature accepts exactly one signature, as git does, so that the hash checked is that of the one verified.
func readPGPSignature(armored []byte) (sig *packet.Signature, body []byte, err error) {
	block, err := armor.Decode(bytes.NewReader(armored))
	if err != nil {
		return nil, nil, err
	}
	if body, err = io.ReadAll(block.Body); err != nil {
		return nil, nil, err
	}
	rest := bytes.NewReader(body)
	first, err := packet.Read(rest)
	if sig, ok := first.(*packet.Signature); err == nil && ok && sig.IssuerKeyId != nil && rest.Len() == 0 {
		return sig, body, nil
	}
	return nil, nil, errors.New("not one signature")
}

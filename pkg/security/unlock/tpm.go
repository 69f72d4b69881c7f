package unlock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
	"github.com/google/go-tpm/tpm2/transport/linuxtpm"
	"github.com/google/go-tpm/tpm2/transport/linuxudstpm"
)

// shareHandle is the persistent object that holds the share. A TPM has room for only a few, so a reinstallation
// replaces the object instead of taking another handle.
const shareHandle tpm2.TPMHandle = 0x8141544c

var errNoShare = errors.New("the TPM holds no share")

// tpmAt is the path of a TPM 2.0.
type tpmAt string

// sealed is a secret that only one TPM can read.
type sealed struct {
	Public  []byte `json:"public"`
	Private []byte `json:"private"`
}

// tpm is an open TPM with its storage key loaded.
type tpm struct {
	transport.TPM
	parent tpm2.NamedHandle
	public tpm2.TPMTPublic
}

func (path tpmAt) use(f func(tpm) error) error {
	open := linuxtpm.Open
	if info, err := os.Stat(string(path)); err == nil && info.Mode().Type() == fs.ModeSocket {
		open = linuxudstpm.Open
	}
	conn, err := open(string(path))
	if err != nil {
		return fmt.Errorf("open the TPM: %w", err)
	}
	defer func() { _ = conn.Close() }()
	primary, err := tpm2.CreatePrimary{PrimaryHandle: tpm2.TPMRHOwner, InPublic: tpm2.New2B(tpm2.ECCSRKTemplate)}.Execute(conn)
	if err != nil {
		return fmt.Errorf("derive the TPM's storage key: %w", err)
	}
	t := tpm{TPM: conn, parent: tpm2.NamedHandle{Handle: primary.ObjectHandle, Name: primary.Name}}
	defer t.flush(t.parent)
	public, err := primary.OutPublic.Contents()
	if err != nil {
		return err
	}
	t.public = *public
	return f(t)
}

func (path tpmAt) seal(secret []byte) (s sealed, err error) {
	err = path.use(func(t tpm) error { s, err = t.create(secret); return err })
	return s, err
}

func (path tpmAt) unseal(s sealed) (secret []byte, err error) {
	err = path.use(func(t tpm) error {
		object, err := t.load(s)
		if err != nil {
			return err
		}
		defer t.flush(object)
		secret, err = t.read(object)
		return err
	})
	return secret, err
}

// store replaces the share inside the TPM.
func (path tpmAt) store(share []byte) error {
	return path.use(func(t tpm) error {
		s, err := t.create(share)
		if err != nil {
			return err
		}
		object, err := t.load(s)
		if err != nil {
			return err
		}
		defer t.flush(object)
		if err := t.evict(); err != nil {
			return err
		}
		return t.evictControl(object)
	})
}

// share returns what store has stored. Errors: errNoShare.
func (path tpmAt) share() (share []byte, err error) {
	err = path.use(func(t tpm) error {
		object, err := t.persistent()
		if err == nil {
			share, err = t.read(object)
		}
		return err
	})
	return share, err
}

func (path tpmAt) evict() error { return path.use(tpm.evict) }

func (t tpm) evict() error {
	object, err := t.persistent()
	if errors.Is(err, errNoShare) {
		return nil
	} else if err != nil {
		return err
	}
	return t.evictControl(object)
}

// evictControl makes a loaded object persistent, or deletes a persistent one.
func (t tpm) evictControl(object tpm2.NamedHandle) error {
	command := tpm2.EvictControl{Auth: tpm2.TPMRHOwner, ObjectHandle: object, PersistentHandle: shareHandle}
	if _, err := command.Execute(t); err != nil {
		return fmt.Errorf("change the TPM's persistent object: %w", err)
	}
	return nil
}

func (t tpm) persistent() (tpm2.NamedHandle, error) {
	public, err := tpm2.ReadPublic{ObjectHandle: shareHandle}.Execute(t)
	if errors.Is(err, tpm2.TPMRCHandle) {
		return tpm2.NamedHandle{}, errNoShare
	} else if err != nil {
		return tpm2.NamedHandle{}, fmt.Errorf("find the TPM's persistent object: %w", err)
	}
	return tpm2.NamedHandle{Handle: shareHandle, Name: public.Name}, nil
}

// private authorizes object in a salted session, so that the secret does not cross the bus in clear text.
func (t tpm) private(object tpm2.NamedHandle, encryption tpm2.AuthOption) tpm2.AuthHandle {
	session := tpm2.HMAC(tpm2.TPMAlgSHA256, 16, encryption, tpm2.Salted(t.parent.Handle, t.public))
	return tpm2.AuthHandle{Handle: object.Handle, Name: object.Name, Auth: session}
}

// create binds the secret to no PCR, because a firmware update would then lock a shop out. NoDA is needed because a
// TPM counts each power cut as a failed guess, and would refuse to unseal after a few.
func (t tpm) create(secret []byte) (sealed, error) {
	made, err := tpm2.Create{
		ParentHandle: t.private(t.parent, tpm2.AESEncryption(128, tpm2.EncryptIn)),
		InSensitive: tpm2.TPM2BSensitiveCreate{Sensitive: &tpm2.TPMSSensitiveCreate{
			Data: tpm2.NewTPMUSensitiveCreate(&tpm2.TPM2BSensitiveData{Buffer: secret}),
		}},
		InPublic: tpm2.New2B(tpm2.TPMTPublic{
			Type: tpm2.TPMAlgKeyedHash, NameAlg: tpm2.TPMAlgSHA256,
			ObjectAttributes: tpm2.TPMAObject{FixedTPM: true, FixedParent: true, UserWithAuth: true, NoDA: true},
		}),
	}.Execute(t)
	if err != nil {
		return sealed{}, fmt.Errorf("seal with the TPM: %w", err)
	}
	return sealed{Public: made.OutPublic.Bytes(), Private: made.OutPrivate.Buffer}, nil
}

func (t tpm) load(s sealed) (tpm2.NamedHandle, error) {
	loaded, err := tpm2.Load{
		ParentHandle: t.parent, InPublic: tpm2.BytesAs2B[tpm2.TPMTPublic](s.Public), InPrivate: tpm2.TPM2BPrivate{Buffer: s.Private},
	}.Execute(t)
	if errors.Is(err, tpm2.TPMRCIntegrity) {
		return tpm2.NamedHandle{}, errors.New("the key was sealed by another TPM, or this TPM was cleared")
	} else if err != nil {
		return tpm2.NamedHandle{}, fmt.Errorf("load the sealed key into the TPM: %w", err)
	}
	return tpm2.NamedHandle{Handle: loaded.ObjectHandle, Name: loaded.Name}, nil
}

func (t tpm) read(object tpm2.NamedHandle) ([]byte, error) {
	out, err := tpm2.Unseal{ItemHandle: t.private(object, tpm2.AESEncryption(128, tpm2.EncryptOut))}.Execute(t)
	if err != nil {
		return nil, fmt.Errorf("unseal with the TPM: %w", err)
	}
	return out.OutData.Buffer, nil
}

func (t tpm) flush(object tpm2.NamedHandle) {
	_, _ = tpm2.FlushContext{FlushHandle: object.Handle}.Execute(t) // the kernel also flushes when the device is closed
}

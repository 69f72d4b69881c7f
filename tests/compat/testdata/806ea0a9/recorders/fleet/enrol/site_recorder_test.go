package enrol

import (
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	id := recorder.Value(NewIdentity("https://new.example"))(t)
	key := recorder.Value(id.Signer())(t)
	template := &x509.Certificate{SerialNumber: big.NewInt(7)}
	id.Certificate = recorder.Value(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))(t)
	id.Next = new(recorder.Value(NewIdentity(id.Hub))(t))
	id = recorder.Fill(id)

	dir := t.TempDir()
	k := &Keeper{cfg: KeeperConfig{File: filepath.Join(dir, "identity.json"), Changed: func() {}}}
	recorder.Must(t, k.take(id))
	recorder.SaveFile(t, "site/moved-identity", dir)
	recorder.Save(t, "site/moved-identity/shared", recorder.Value(recorder.Value(newWrapper([]byte("site token")))(t).seal(id))(t))
}

package pki

import (
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Roots is what all servers of a site share and what must never be made twice: authorities, the service account key, and the key that
// encrypts secrets; by name of file, in PEM or JSON. It is as secret as anything is.
type Roots map[string]string

// rootFiles lists the files by their names in Roots.
func (p Paths) rootFiles() map[string]string {
	files := map[string]string{"service-account": p.ServiceAccountKey, "encryption": p.EncryptionConfig}
	for _, name := range authorityNames {
		pair := p.authority(name)
		files[name+".crt"], files[name+".key"] = pair.Cert, pair.Key
	}
	return files
}

// MakeRoots makes what is missing of the roots under dataDir, and no leaves. Ensure does the same and more; this is for a server that is
// to hand the roots to others before it knows whether the site comes about.
func MakeRoots(dataDir string, clock *Clock) error {
	p := PathsIn(dataDir)
	for _, dir := range []string{p.ServerTLS, p.ServerCred, p.AgentTLS} {
		if err := makeDir(dir); err != nil {
			return err
		}
	}
	unlock, err := lock(p.lockFile)
	if err != nil {
		return err
	}
	defer unlock()
	_, err = ensureRoots(p, serverLeaves(p, Subject{}), clock.Read())
	return err
}

// ExportRoots reads the roots under dataDir.
func ExportRoots(dataDir string) (Roots, error) {
	roots := Roots{}
	for name, file := range PathsIn(dataDir).rootFiles() {
		data, err := readBounded(file)
		if err != nil {
			return nil, fmt.Errorf("read what servers share: %w", err)
		}
		roots[name] = string(data)
	}
	return roots, roots.check()
}

// SiteKey is a key for one purpose that all servers of the site come to, and nobody else: it is made from an authority's key.
func SiteKey(dataDir, purpose string) ([]byte, error) {
	secret, err := readBounded(PathsIn(dataDir).ServerCA.Key)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read what servers share: %w", err), "run this with sudo on a server of the site")
	}
	return hkdf.Key(sha256.New, secret, nil, "atoll site key 1: "+purpose, 32)
}

// check tells whether the roots are whole and fit each other.
func (r Roots) check() error {
	for name := range (Paths{}).rootFiles() {
		if r[name] == "" {
			return fmt.Errorf("%s is missing among what servers share", name)
		}
	}
	for _, name := range authorityNames {
		cert, key, err := parsePEM([]byte(r[name+".crt"] + r[name+".key"]))
		switch {
		case err != nil:
			return fmt.Errorf("the CA %s: %w", name, err)
		case cert == nil || key == nil || !cert.IsCA || !key.PublicKey.Equal(cert.PublicKey):
			return fmt.Errorf("the CA %s is not whole", name)
		}
	}
	if _, key, err := parsePEM([]byte(r["service-account"])); err != nil || key == nil {
		return errors.Join(errors.New("the service account key is damaged"), err)
	}
	return checkEncryption([]byte(r["encryption"]))
}

// Install writes the roots of another server under dataDir. It may be repeated. A folder whose certificates were signed by other
// authorities is left as it is: that server belongs to another site.
func (r Roots) Install(dataDir string) error {
	if err := r.check(); err != nil {
		return fmt.Errorf("install what servers share: %w", err)
	}
	p := PathsIn(dataDir)
	for _, dir := range []string{p.ServerTLS, p.ServerCred, p.AgentTLS} {
		if err := makeDir(dir); err != nil {
			return err
		}
	}
	unlock, err := lock(p.lockFile)
	if err != nil {
		return err
	}
	defer unlock()
	if leaves, _ := filepath.Glob(filepath.Join(p.ServerTLS, "*.pem")); len(leaves) > 0 {
		if ours, err := readBounded(p.ServerCA.Cert); err != nil || strings.TrimSpace(string(ours)) != strings.TrimSpace(r[serverCA+".crt"]) {
			return remedy.Wrap(errors.New("install what servers share: this server has certificates of another site"), "remove %s if it is to leave that site for this one", filepath.Dir(p.ServerTLS))
		}
	}
	files := p.rootFiles()
	var jobs []func() error
	for name, file := range files {
		jobs = append(jobs, func() error {
			perm := os.FileMode(0o600)
			if strings.HasSuffix(name, ".crt") {
				perm = 0o644
			}
			_, err := atomicfile.WriteIfChanged(file, []byte(r[name]), perm)
			return err
		})
	}
	return parallel(jobs)
}

// RemoveServer removes everything of a server under dataDir that belongs to its site: roots, certificates, tokens. The password of the
// node stays, for it belongs to the machine.
func RemoveServer(dataDir string) error {
	p := PathsIn(dataDir)
	var problems []error
	for _, path := range []string{p.ServerTLS, p.ServerCred, p.AgentTLS, p.ServerToken, p.AgentToken, p.FormerTokens} {
		problems = append(problems, os.RemoveAll(path))
	}
	kubeconfigs, _ := filepath.Glob(filepath.Join(p.AgentCred, "*.kubeconfig"))
	for _, file := range kubeconfigs {
		problems = append(problems, os.Remove(file))
	}
	return errors.Join(problems...)
}

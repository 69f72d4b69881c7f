package hubkeys

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// Paths in the data directory.
const (
	appliedFile     = "server/rekey-applied" // not in signing, which replicas share
	replicaCAFile   = "server/tls/replica-ca.crt"
	siteCAFile      = "site-ca/site-ca.pem"
	signingFile     = "signing/signing.key"
	nextSigningFile = "signing/signing-next.key"
	ageFile         = "signing/secrets.key"
)

// readKeySet reads the keys in a data directory.
func readKeySet(dir string) (k keySet, err error) {
	var age string
	texts := map[string]*string{
		pki.PathsIn("").ServiceAccountKey: &k.ServiceAccount, siteCAFile: &k.SiteCA,
		signingFile: &k.Signing, nextSigningFile: &k.NextSigning, ageFile: &age,
	}
	for _, one := range k.apiCAs() {
		texts[one.files.Cert], texts[one.files.Key] = &one.Cert, &one.Key
	}
	for name, text := range texts {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return k, fmt.Errorf("read the hub's keys: %w", err)
		}
		*text = string(data)
	}
	k.AgeKeys = ageKeysIn(age)
	if err := k.check(); err != nil {
		return k, remedy.Wrap(fmt.Errorf("read the hub's keys in %s: %w", dir, err), "put the damaged file back from a backup of the hub")
	}
	return k, nil
}

// files returns the content of each key file in the plan's phase; a file without content must not exist. Where a file
// holds several certificates or keys, the first one signs and all are accepted.
func (p *Plan) files() map[string][]byte {
	inUse, other := p.sets()
	if other == nil {
		other = &keySet{}
	}
	paths := pki.PathsIn("")
	texts := map[string]string{
		paths.ServiceAccountKey: joinPEM(inUse.ServiceAccount, other.ServiceAccount),
		siteCAFile:              inUse.SiteCA,
		signingFile:             inUse.Signing,
		nextSigningFile:         inUse.NextSigning,
		ageFile:                 lines(slices.Concat(inUse.AgeKeys, other.AgeKeys)),
		paths.ServerCA.Chain():  "",
		replicaCAFile:           "",
	}
	otherCAs := other.apiCAs()
	for i, one := range inUse.apiCAs() {
		texts[one.files.Cert], texts[one.files.Key] = joinPEM(one.Cert, otherCAs[i].Cert), one.Key
	}
	if p.Phase == hubapi.RekeyStarted {
		texts[nextSigningFile] = p.New.Signing // sites pin two keys. The old next key lay beside the old current one.
	}
	if p.Phase == hubapi.RekeySwitched {
		// Sites and users copy the server CA's file, so it loses the old CA. Replicas that await their restart still use that.
		texts[replicaCAFile] = texts[paths.ServerCA.Cert]
		texts[paths.ServerCA.Cert], texts[paths.ServerCA.Chain()] = p.New.ServerCA.Cert, p.CrossCA
	}
	files := map[string][]byte{}
	for name, text := range texts {
		files[name] = []byte(text)
	}
	return files
}

func joinPEM(first, second string) string { return strings.TrimRight(first, "\n") + "\n" + second }

// Apply writes the key files of the saved plan, unless that has been done. Call it before anything reads them.
func Apply(dir string) error {
	p, err := Load(dir)
	if p == nil {
		return err
	}
	applied := filepath.Join(dir, appliedFile)
	if step, err := os.ReadFile(applied); err == nil && string(step) == p.Step() {
		return nil
	}
	if err = p.write(dir); err == nil {
		err = atomicfile.Write(applied, []byte(p.Step()), 0o600)
	}
	if err != nil {
		return remedy.Wrap(fmt.Errorf("write the keys of the hub's rekey: %w", err), "make room in %s, and start the hub again", dir)
	}
	return nil
}

func (p *Plan) write(dir string) error {
	files := p.files()
	// New keys for the leaves too: whoever has copied the CAs has those, and a renewal would keep them.
	marker := pki.PathsIn("").RotateMarker
	files[marker] = []byte("\n")
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := writeOrRemove(filepath.Join(dir, name), files[name]); err != nil {
			return err
		}
	}
	return nil
}

func writeOrRemove(path string, data []byte) error {
	if len(data) == 0 {
		err := os.Remove(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return errors.Join(err, atomicfile.SyncDir(filepath.Dir(path)))
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	perm := fs.FileMode(0o600)
	if filepath.Ext(path) == ".crt" {
		perm = 0o644
	}
	return atomicfile.Write(path, data, perm)
}

// WithRetired returns ring with the age keys of finished rekeys, which only open what is stored already.
func (p *Plan) WithRetired(ring *secrets.Keyring) (*secrets.Keyring, error) {
	if p == nil || len(p.RetiredAgeKeys) == 0 {
		return ring, nil
	}
	retired, err := secrets.ParseKeyring([]byte(lines(p.RetiredAgeKeys)))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", PlanFile, err)
	}
	return ring.With(retired), nil
}

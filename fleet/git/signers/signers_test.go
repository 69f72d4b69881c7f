package signers_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/atollhq/atoll/fleet/git/signers"
	"github.com/atollhq/atoll/fleet/git/signers/signerstest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	content = "tree 4b825dc642cb6eb9a060e54bf8d69288fbee4904\n\nmessage\n"
	day     = 24 * time.Hour
)

func parse(keys string) (*signers.List, error) {
	return signers.Parse(map[string][]byte{"keys": []byte(keys)})
}

func signSSH(h *signerstest.Home, key, namespace string) string {
	return h.Run(content, "ssh-keygen", "-Y", "sign", "-n", namespace, "-f", key)
}

type verifyCase struct {
	name, keys, signature string
	later                 time.Duration
	signer, refusal       string
	defect                string // of the only key
}

func (c verifyCase) run(t *testing.T) {
	list, err := parse(c.keys)
	checktest.NoError(t, err)
	now := time.Now().Add(c.later)
	signer, err := list.Verify([]byte(c.signature), []byte(content), now)
	lines, usable := list.Describe(now)
	if (usable == 0) != (c.defect != "") || !strings.Contains(lines[0], c.defect) {
		t.Errorf("%d keys of %q are usable; want the defect %q", usable, lines, c.defect)
	}
	if c.refusal != "" {
		if err == nil || signer != "" || !strings.Contains(err.Error(), c.refusal) || remedy.Of(err) == "" {
			t.Fatalf("signer %q, error %v; want %q with a remedy", signer, err, c.refusal)
		}
		return
	}
	if err != nil || !strings.HasPrefix(signer, c.signer) {
		t.Fatalf("signer %q, error %v; want %q", signer, err, c.signer)
	}
	if _, err := list.Verify([]byte(c.signature), []byte(content+"x"), now); err == nil || !strings.Contains(err.Error(), "does not match") {
		t.Errorf("changed content: %v", err)
	}
}

func TestSSH(t *testing.T) {
	h := signerstest.New(t)
	ann, annKey := h.SSHKey("ann", "ed25519")
	bob, bobKey := h.SSHKey("bob", "rsa")
	cid, cidKey := h.SSHKey("cid", "ecdsa")
	byAnn, fingerprint := signSSH(h, ann, "git"), strings.Fields(h.Run("", "ssh-keygen", "-lf", ann))[1]
	for _, c := range []verifyCase{
		{name: "pub file", keys: annKey, signature: byAnn, signer: "ann@example.com (SSH " + fingerprint + ")"},
		{name: "RSA", keys: annKey + bobKey, signature: signSSH(h, bob, "git"), signer: "bob@"},
		{name: "ECDSA", keys: cidKey, signature: signSSH(h, cid, "git"), signer: "cid@"},
		{name: "Windows file", keys: "\ufeff# keys\r\n\r\n" + strings.ReplaceAll(annKey, "\n", "\r\n"), signature: byAnn, signer: "ann@example.com ("},
		{name: "authorized_keys", keys: `no-pty,command="a b" ` + annKey, signature: byAnn, signer: "ann@"},
		{name: "principals", keys: "a@x,b@x " + annKey, signature: byAnn, signer: "a@x,b@x ("},
		{name: "quoted principal", keys: `"Ann Berg" namespaces="file,g*" ` + annKey, signature: byAnn, signer: "Ann Berg ("},
		{name: "within its dates", keys: `a@x valid-after="20200101",valid-before="299901011200Z" ` + annKey, signature: byAnn, signer: "a@x"},
		{name: "renewed on a second line", keys: `a@x valid-before="20200101" ` + annKey + "b@x " + annKey, signature: byAnn, signer: "b@x"},
		{name: "expired", keys: `a@x valid-before="20200101" ` + annKey, signature: byAnn, refusal: "expired at 2020-01-01", defect: "expired at 2020"},
		{name: "expired login", keys: `expiry-time="20200101" ` + annKey, signature: byAnn, refusal: "expired", defect: "expired"},
		{name: "not yet valid", keys: `a@x valid-after="29990101" ` + annKey, signature: byAnn, refusal: "not valid before", defect: "not valid before"},
		{name: "key for files", keys: `a@x namespaces="file" ` + annKey, signature: byAnn, refusal: "exclude git", defect: "exclude git"},
		{name: "negated namespace", keys: `a@x namespaces="*,!git" ` + annKey, signature: byAnn, refusal: "exclude git", defect: "exclude git"},
		{name: "signature for a file", keys: annKey, signature: signSSH(h, ann, "file"), refusal: "does not match"},
		{name: "unlisted", keys: bobKey, signature: byAnn, refusal: fingerprint + ", which is not listed"},
		{name: "unsigned", keys: annKey, refusal: "not signed"},
		{name: "cut", keys: annKey, signature: byAnn[:100], refusal: "cannot be read"},
		{name: "X.509", keys: annKey, signature: "-----BEGIN SIGNED MESSAGE-----\n", refusal: "neither SSH nor OpenPGP"},
		{name: "large", keys: annKey, signature: byAnn + strings.Repeat("\n", signers.MaxSignatureBytes), refusal: "larger than"},
	} {
		t.Run(c.name, c.run)
	}
}

func TestOpenPGP(t *testing.T) {
	h := signerstest.New(t)
	export := func(keys ...string) string { return h.GPG("", append([]string{"--export"}, keys...)...) }
	sign := func(key string, more ...string) string {
		return h.GPG(content, append(more, "-u", key, "--detach-sign")...)
	}
	_, sshKey := h.SSHKey("ssh", "ed25519")
	ann, bob := h.PGPKey("ann", "rsa2048", "sign", "10d"), h.PGPKey("bob", "ed25519", "cert", "never")
	bobWithoutSubkey := export(bob)
	h.GPG("", "--quick-add-key", bob, "ed25519", "sign", "5d")
	annKey, bobKey, both, byAnn, byBob := export(ann), export(bob), export(ann, bob), sign(ann), sign(bob)
	weak, twice := sign(ann, "--digest-algo=SHA1"), sign(ann, "-u", bob)
	h.GPG("", "--quick-set-expire", ann, "1y")
	extended := export(ann)
	h.GPG("key 1\nrevkey\ny\n0\n\ny\nsave\n", "--command-fd=0", "--edit-key", bob)
	revocation := checktest.Must(os.ReadFile(filepath.Join(h.Dir, "openpgp-revocs.d", ann+".rev")))
	h.GPG(strings.Replace(string(revocation), ":-----BEGIN", "-----BEGIN", 1), "--import")
	for _, c := range []verifyCase{
		{name: "primary key", keys: annKey, signature: byAnn, signer: "ann@example.com (OpenPGP " + ann + ")"},
		{name: "subkey", keys: both, signature: byBob, signer: "bob@example.com (OpenPGP " + bob + ")"},
		{name: "mixed file", keys: annKey + sshKey + bobKey, signature: byBob, signer: "bob@"},
		{name: "signer's clock a minute ahead", keys: annKey, signature: byAnn, later: -time.Minute, signer: "ann@"},
		{name: "extended key", keys: extended, signature: byAnn, later: 11 * day, signer: "ann@"},
		{name: "expired key", keys: annKey, signature: byAnn, later: 11 * day, refusal: "expired key", defect: "has expired"},
		{name: "expired subkey", keys: bobKey, signature: byBob, later: 6 * day, refusal: "expired key or subkey", defect: "signing subkey"},
		{name: "revoked key", keys: export(ann), signature: byAnn, refusal: "revoked", defect: "is revoked"},
		{name: "revoked subkey", keys: export(bob), signature: byBob, refusal: "revoked", defect: "signing subkey"},
		{name: "subkey newer than the export", keys: bobWithoutSubkey, signature: byBob, refusal: "not listed", defect: "signing subkey"},
		{name: "unlisted", keys: sshKey, signature: byAnn, refusal: ann[24:] + ", which is not listed"},
		{name: "SHA-1", keys: annKey, signature: weak, refusal: "weak hash"},
		{name: "two signatures", keys: both, signature: twice, refusal: "cannot be read"},
	} {
		t.Run(c.name, c.run)
	}
	if _, err := parse(annKey + export(ann)); err == nil || !strings.Contains(err.Error(), "listed twice") {
		t.Errorf("an export from before the revocation, and one from after: %v", err)
	}
}

func TestUnusableKeys(t *testing.T) {
	h := signerstest.New(t)
	private, public := h.SSHKey("ann", "ed25519")
	h.Run("", "ssh-keygen", "-s", private, "-I", "ann", private+".pub")
	pgp := h.PGPKey("bob", "ed25519", "sign", "never")
	armored, secret := h.GPG("", "--export", pgp), h.GPG("", "--export-secret-keys", pgp)
	for name, c := range map[string]struct{ keys, want string }{
		"empty":             {"", "no key is listed"},
		"comments":          {"# none\n", "no key is listed"},
		"password":          {public + "hunter2\n", "keys, line 2: this is neither"},
		"binary export":     {h.GPG("", "--no-armor", "--export", pgp), "neither"},
		"private SSH":       {string(checktest.Must(os.ReadFile(private))), "private key"},
		"private OpenPGP":   {secret, "private key"},
		"mislabelled":       {strings.ReplaceAll(secret, "PRIVATE", "PUBLIC"), "private key"},
		"cut":               {armored[:200], "no END line"},
		"empty block":       {"-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n-----END PGP PUBLIC KEY BLOCK-----", "OpenPGP key"},
		"CA":                {"*@x cert-authority " + public, "not supported"},
		"certificate":       {string(checktest.Must(os.ReadFile(private + "-cert.pub"))), "not supported"},
		"revocation marker": {"@revoked " + public, "neither"},
		"misspelt option":   {`a@x valid-befor="20200101" ` + public, "option is unknown"},
		"date":              {`a@x valid-before="hunter2" ` + public, "date is not valid"},
		"many":              {strings.Repeat(public, signers.MaxKeys+1), "more than 1000 keys"},
		"large":             {public + strings.Repeat("\n", signers.MaxBytes), "more than 1.0 MiB"},
	} {
		if _, err := parse(c.keys); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") || remedy.Of(err) == "" {
			t.Errorf("%s: %v; want %q with a remedy", name, err, c.want)
		}
	}
}

// seeds returns keys of both kinds, and a signature of each.
func seeds(f *testing.F) (keys, signatures []string) {
	h := signerstest.New(f)
	private, public := h.SSHKey("ann", "ed25519")
	pgp := h.PGPKey("bob", "ed25519", "cert", "never")
	h.GPG("", "--quick-add-key", pgp, "ed25519", "sign", "never")
	return []string{`a@x namespaces="git",valid-after="20200101" ` + public, h.GPG("", "--export", pgp)},
		[]string{signSSH(h, private, "git"), h.GPG(content, "-u", pgp, "--detach-sign")}
}

func FuzzParse(f *testing.F) {
	keys, signatures := seeds(f)
	for i := range keys {
		f.Add(keys[i], signatures[i])
	}
	f.Fuzz(func(t *testing.T, keys, signature string) {
		list, err := parse(keys)
		if err != nil {
			return
		}
		lines, _ := list.Describe(time.Now())
		if names := strings.Join(lines, ""); names == "" || strings.ContainsFunc(names, unicode.IsControl) {
			t.Errorf("names: %q", names)
		}
		if signer, err := list.Verify([]byte(signature), []byte(content), time.Now()); (err == nil) == (signer == "") {
			t.Errorf("signer %q, error %v", signer, err)
		}
	})
}

func FuzzVerify(f *testing.F) {
	keys, signatures := seeds(f)
	list := checktest.Must(parse(strings.Join(keys, "")))
	for _, signature := range signatures {
		f.Add([]byte(signature))
	}
	f.Fuzz(func(t *testing.T, signature []byte) {
		if signer, err := list.Verify(signature, []byte("never signed"), time.Now()); err == nil {
			t.Errorf("accepted as signed by %s", signer)
		}
	})
}

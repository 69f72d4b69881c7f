// Package vectors_test holds key derivations, hashes and signatures to the values that the first release computed.
//
// tests/compat/record runs this file in that release's source to write vectors.json, so it must compile there too.
package vectors_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation/discovery"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/upgrade/frame"
)

const file = "../testdata/vectors.json"

// vectors are the recorded values by name.
type vectors struct {
	*testing.T
	values    map[string]string
	recording bool
}

// recorded returns what the release made. It is for inputs and outputs that involve chance.
func (v vectors) recorded(name string, produce func() string) string {
	if _, known := v.values[name]; !known {
		if !v.recording {
			v.Fatalf("%s has no value %q", file, name)
		}
		v.values[name] = produce()
	}
	return v.values[name]
}

func (v vectors) recordedBytes(name string, produce func() []byte) []byte {
	encode := func() string { return base64.StdEncoding.EncodeToString(produce()) }
	return must(base64.StdEncoding.DecodeString(v.recorded(name, encode)))
}

// equal compares a deterministic result with the release's.
func (v vectors) equal(name string, result any) {
	v.Helper()
	got := fmt.Sprint(result)
	if b, ok := result.([]byte); ok {
		got = hex.EncodeToString(b)
	}
	if want := v.recorded(name, func() string { return got }); got != want {
		v.Errorf("%s is %q, and was %q in the release", name, got, want)
	}
}

func (v vectors) ok(err error) {
	v.Helper()
	if err != nil {
		v.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func fixedKey() []byte     { return bytes.Repeat([]byte{7}, 32) }
func fixedTime() time.Time { return time.Date(2001, 2, 3, 4, 0, 0, 0, time.UTC) }

func TestVectors(t *testing.T) {
	values, recording := map[string]string{}, os.Getenv("ATOLL_RECORD") != ""
	if data, err := os.ReadFile(file); err == nil { // recording keeps the values that exist
		vectors{T: t}.ok(json.Unmarshal(data, &values))
	}
	for name, check := range map[string]func(vectors){
		"site token": siteToken, "join token": joinToken, "site keys": siteKeys, "enrolment": enrolment,
		"desired state": desiredState, "proofs": proofs, "secrets": sealedSecrets, "waves": waves, "download": download,
	} {
		t.Run(name, func(t *testing.T) { check(vectors{t, values, recording}) })
	}
	if recording {
		vectors{T: t}.ok(os.WriteFile(file, append(must(json.MarshalIndent(values, "", "  ")), '\n'), 0o644))
	}
}

func siteToken(v vectors) {
	text := v.recorded("site token", func() string { return must(sitetoken.Generate("shop-1", 3, fixedTime())).Full() })
	token := must(sitetoken.Parse(text))
	if token.Full() != text || token.Site() != "shop-1" || token.Servers() != 3 || !token.Expires().Equal(fixedTime()) {
		v.Errorf("%s is parsed as %s, %d servers, until %s", text, token.Site(), token.Servers(), token.Expires())
	}
	id := token.ID()
	v.equal("site token: id", id[:])
	v.equal("site token: discovery key", token.DiscoveryKey())
	v.equal("site token: forming key", token.FormingKey())
	v.equal("site token: renewed", token.Renew(fixedTime().Add(48*time.Hour), fixedKey()).Full())
	renewed := must(sitetoken.Parse(v.values["site token: renewed"]))
	v.ok(token.Admits(fixedTime().Add(time.Hour), renewed.Renewal(), fixedKey()))
	v.equal("site token: for agents", token.Agents().Full())
	v.equal("site token: forming key of agents", must(sitetoken.Parse(v.values["site token: for agents"])).FormingKey())
	v.equal("site token: enrolment token", enrol.FromSiteToken(text))

	sealer := must(discovery.NewSealer(token.DiscoveryKey(), id))
	sent := discovery.Announcement{Box: strings.Repeat("ab", 32), Instance: 9, Name: "n1", Port: 6443,
		Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, Group: 5, State: "committed", Ask: true, Call: true}
	packet := v.recordedBytes("discovery packet", func() []byte { return must(sealer.Seal(sent)) })
	if got, err := sealer.Open(packet); err != nil || !reflect.DeepEqual(got, sent) {
		v.Errorf("the discovery packet opens as %+v, %v", got, err)
	}
}

func joinToken(v vectors) {
	hash := strings.Repeat("0f", 32)
	for name, secret := range map[string]string{"plain": "a-test-secret", "expiring": "abcdef.0123456789abcdef"} {
		v.equal("join token: "+name, must(pki.NewToken(hash, pki.UserAgent, secret)).Full())
		if got := must(pki.ParseToken(v.values["join token: "+name])); got.CAHash() != hash || got.Secret() != secret {
			v.Errorf("the %s join token is parsed as %s, %s", name, got.CAHash(), got.Secret())
		}
	}
}

func siteKeys(v vectors) {
	write := func(path, text string) string {
		v.ok(os.MkdirAll(filepath.Dir(path), 0o700))
		v.ok(os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	dir := v.TempDir()
	write(filepath.Join(dir, "server", "tls", "server-ca.key"), "the bytes of a CA's key\n")
	v.equal("site key", must(pki.SiteKey(dir, "agents join")))

	key := must(snapshot.LoadKey(write(filepath.Join(dir, "snapshot.key"), ageKey(v))))
	v.equal("snapshot: signing key", []byte(key.Sign))
	v.equal("snapshot: signer", key.Signer())

	fingerprint := identity.FingerprintOf(&x509.Certificate{RawSubjectPublicKeyInfo: fixedKey()})
	v.equal("node: fingerprint", fingerprint)
	v.equal("node: member id", identity.MemberID(fingerprint))
	cluster, members, err := datastore.ParseCluster("a=192.0.2.1:2380,b=192.0.2.2:2380", "token", false)
	v.ok(err)
	v.equal("datastore: cluster and member ids", []uint64{cluster, members[0].ID, members[1].ID})
}

func ageKey(v vectors) string {
	return v.recorded("age key", func() string { return must(age.GenerateX25519Identity()).String() })
}

func enrolment(v vectors) {
	v.equal("enrolment: key hash", enrol.KeyHash(fixedKey()))
	v.equal("enrolment: code", enrol.CodeOf(enrol.KeyHash(fixedKey())))
	roots := []byte("the PEM of a hub's CA\n")
	text := v.recorded("enrolment token", func() string {
		_, text, err := enrol.NewToken(enrol.TokenSpec{Roots: roots}, fixedTime())
		v.ok(err)
		return text
	})
	if _, _, pin, err := enrol.ParseToken(text); err != nil || pin != enrol.Pin(roots) {
		v.Errorf("the enrolment token pins %q, %v", pin, err)
	}
	stored, _, err := enrol.NewToken(enrol.TokenSpec{Text: text}, fixedTime())
	v.ok(err)
	v.equal("enrolment token: stored id and hash", stored.ID+" "+stored.Hash)
}

func desiredState(v vectors) {
	bundle, digest, err := wire.Bundle{
		App: "till", DependsOn: []string{"base"}, Progress: wire.Progress{Deadline: time.Minute, Hold: true},
		Health:    []wire.HealthRule{{Name: "up", HTTP: &wire.HTTPRule{Namespace: "shop", Service: "till", Port: 80}}},
		Variables: map[string]wire.Variable{"lanes": {Type: wire.TypeInt, Required: true}},
		Objects: []map[string]any{{"apiVersion": "v1", "kind": "ConfigMap", "metadata": map[string]any{"name": "a"},
			"data": map[string]any{"text": "<é & ${lanes}>"}}},
	}.Encode()
	v.ok(err)
	v.equal("bundle", string(bundle))
	v.equal("bundle: digest", digest)

	key := ed25519.NewKeyFromSeed(fixedKey())
	envelope := must(wire.SealDesired(&wire.Desired{
		Site: "shop-1", Generation: 3, Release: "r-000002", Commit: "0123abc", IssuedAt: fixedTime(),
		Apps: []wire.App{{Name: "till", Bundle: digest, Size: int64(len(bundle)), Secrets: []byte("sealed"),
			Variables: map[string]any{"lanes": json.Number("4")}}},
	}, key))
	// The exact bytes matter: a site rebuilds the document from a patch, and then checks the hub's signature.
	v.equal("desired state: payload", string(envelope.Payload))
	v.equal("desired state: signature", envelope.Signature)
	v.equal("desired state: key id", envelope.KeyID)
	v.equal("states hash", wire.StatesHash([]wire.AppStatus{
		{Name: "till", Bundle: digest, Wanted: digest, State: wire.StateFailed, Text: "two\nlines"}, {Name: "base"},
	}))
}

func proofs(v vectors) {
	v.equal("proof: text of a connection", wire.ProofText("nonce", []byte("hello")))
	v.equal("proof: text of a renewal", wire.RenewText("nonce", []byte("certificate"), "seal"))
	der := v.recordedBytes("proof: ECDSA key", func() []byte { return must(enrol.NewIdentity("")).Key })
	key := must(enrol.Identity{Key: der}.Signer())
	signature := v.recordedBytes("proof: signature", func() []byte { return must(proof.Sign(key, []byte("text"))) })
	v.ok(proof.Verify(&x509.Certificate{PublicKey: key.Public()}, []byte("text"), signature))

	// Hub replicas take each other's nonces. A bubble always starts at the same time, so this one stays fresh.
	synctest.Test(v.T, func(t *testing.T) {
		if !proof.NewNonces(fixedKey()).Take(v.recorded("proof: nonce", proof.NewNonces(fixedKey()).New)) {
			t.Error("the release's nonce is refused")
		}
	})
}

func sealedSecrets(v vectors) {
	keys := must(secrets.ParseKeyring([]byte(ageKey(v))))
	manifest := v.recorded("secrets: encrypted manifest", func() string {
		plain := `{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "stringData": {"pin": "4711"}}`
		return string(must(secrets.Encrypt([]byte(plain), []string{keys.Recipient()}, "", fixedTime())))
	})
	var object map[string]any
	v.ok(yaml.Unmarshal([]byte(manifest), &object))
	values := must(keys.Open(object))
	bundle := wire.DigestOf(nil)
	sealed := v.recordedBytes("secrets: sealed to a site", func() []byte {
		return must(secrets.Seal(secrets.Document{Site: "shop-1", Bundle: bundle, Values: values}, keys.Recipient()))
	})
	if got := must(secrets.Unseal(sealed, ageKey(v), "shop-1", bundle)); !reflect.DeepEqual(got, values) {
		v.Errorf("the sealed values are %v, and the manifest's %v", got, values)
	}
	v.ok(secrets.Put(object, values))
	if got := fmt.Sprint(object["stringData"]); got != "map[pin:4711]" {
		v.Errorf("the manifest decrypts to %s", got)
	}
}

// waves pins the hash that orders sites: another one would move sites between cohorts, and so add and remove apps.
func waves(v vectors) {
	var members []int
	for i := range 60 {
		if rollout.InCohort("pilot", fmt.Sprintf("store-%04d", i), 25) {
			members = append(members, i)
		}
	}
	v.equal("cohort of 25 percent", members)
}

func download(v vectors) {
	sum := sha256.Sum256([]byte("binary"))
	var out bytes.Buffer
	v.ok(frame.Write(&out, strings.NewReader("stub"), strings.NewReader("packed"), 99, sum))
	v.equal("download", out.Bytes())
	data := must(hex.DecodeString(v.values["download"]))
	want := frame.Frame{Stub: 4, Compressed: 6, Full: 99, Sum: sum}
	if got, err := frame.Read(bytes.NewReader(data), int64(len(data))); err != nil || got != want {
		v.Errorf("the download reads as %+v, %v", got, err)
	}
}

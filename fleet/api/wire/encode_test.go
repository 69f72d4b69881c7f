package wire_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Sites of the first release check a patch against json.Marshal, so a single different byte would fail its signature.
func FuzzAppendDesiredEqualsMarshal(f *testing.F) {
	f.Add("till", "Shop <1> & \u2028", "12", []byte{0, 255}, uint8(9))
	f.Add(`"apps":null`, "\xff\"\\\n", "1e3", []byte{}, uint8(3))
	f.Add("a.b-c/0:9", "", "no number", []byte("x"), uint8(2))
	f.Add("", "", "", []byte(nil), uint8(0))
	f.Add("", "", "", []byte(nil), uint8(255))
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	f.Fuzz(func(t *testing.T, name, text, number string, secrets []byte, apps uint8) {
		d := &wire.Desired{Site: name, Generation: 7, Release: text, Commit: name, IssuedAt: time.Unix(1e9, 0).UTC()}
		if apps < 255 {
			d.Apps = []wire.App{}
			d.Removals = map[string]wire.Activation{"apps": wire.ActivateNow}
		}
		for i := range int(apps % 255) {
			a := wire.App{Name: name, Bundle: wire.DigestOf(secrets), Size: int64(i) - 1, Variables: map[string]any{}}
			if i%7 > 0 {
				a.Variables = map[string]any{name: text, "n": json.Number(number), "on": i%2 == 0, "m": int64(i % 3), "l": []int{i}}
				a.Secrets, a.Unfit, a.Activation = secrets, text, wire.Activation(name)
			}
			if i%7 > 2 {
				a.Variables = map[string]any{name: text, "on": i%2 == 0}
			}
			d.Apps = append(d.Apps, a)
		}
		want, wantErr := json.Marshal(d)
		got, err := wire.AppendDesired([]byte("x"), d)
		if (err != nil) != (wantErr != nil) || (err == nil && !bytes.Equal(got[1:], want)) {
			t.Fatalf("got %s (%v)\nwant %s (%v)", got, err, want, wantErr)
		}
		sealed, _ := wire.SealDesired(d, key)
		buffer := []byte("used before")
		if with, _ := wire.SealDesiredWith(&buffer, d, key); !reflect.DeepEqual(with, sealed) {
			t.Fatalf("got %+v\nwant %+v", with, sealed)
		}
	})
}

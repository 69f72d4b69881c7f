package spare

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"filippo.io/age"
)

func TestOnlyTheMachineOpensItsGrant(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	other, otherErr := age.GenerateX25519Identity()
	if err = errors.Join(err, otherErr); err != nil {
		t.Fatal(err)
	}
	want := Grant{Site: "shop", Node: "n2", Token: "the-secret", Flags: map[string]string{"vip": "auto"}}
	sealed, err := want.Seal(key.Recipient().String())
	if err != nil || bytes.Contains(sealed, []byte(want.Token)) {
		t.Fatalf("sealed as %q, %v", sealed, err)
	}
	if got, err := Open(sealed, key); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := Open(sealed, other); err == nil {
		t.Error("another key opens the grant")
	}
}

// The installer keeps one argument per line.
func FuzzGrant(f *testing.F) {
	f.Add([]byte(`{"site":"a","node":"b","token":"c","flags":{"vip":"auto"}}`))
	f.Add([]byte(`{"site":"a","node":"b","token":"c","flags":{"vip":"auto\n--debug"}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if g, err := parse(data); err == nil && strings.ContainsAny(strings.Join(g.Args(), "")+g.Token+g.Site, "\n\x00\x1b") {
			t.Errorf("accepted %q", data)
		}
	})
}

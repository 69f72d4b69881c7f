package release

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
)

func newRing() *secrets.Keyring {
	return checktest.Must(secrets.ParseKeyring(checktest.Must(secrets.NewKey())))
}

func encrypterTo(ring *secrets.Keyring) *secrets.VariableEncrypter {
	return checktest.Must(secrets.NewVariableEncrypter([]string{ring.Recipient()}))
}

// fleetWithTerminals gives each site a value of terminal. Without encrypt, the variable is a plain one.
func fleetWithTerminals(sites int, encrypt func(site, value string) string) fstest.MapFS {
	var declared, encrypted strings.Builder
	for i := range sites {
		site, value := fmt.Sprintf("s%05d", i), fmt.Sprintf("k%031d", i)
		fmt.Fprintf(&declared, "---\nsite: %s\n", site)
		if encrypt == nil {
			fmt.Fprintf(&declared, "variables: {terminal: %s}\n", value)
		} else {
			fmt.Fprintf(&encrypted, "  %s: %s\n", site, encrypt(site, value))
		}
	}
	files := fstest.MapFS{
		"fleet.yaml":      {Data: []byte("fleet: 1\n")},
		"sites/all.yaml":  {Data: []byte(declared.String())},
		"pos/app.yaml":    {Data: []byte("variables: {terminal: {type: string, required: true}}")},
		"pos/secret.yaml": {Data: []byte("{apiVersion: v1, kind: Secret, metadata: {name: terminal}, stringData: {key: '${terminal}'}}")},
	}
	if encrypt != nil {
		files["pos/app.yaml"].Data = []byte("variables: {terminal: {type: secret}}")
		files["sites/terminal.enc.yaml"] = &fstest.MapFile{Data: []byte("variable: terminal\nencrypted:\n" + encrypted.String())}
	}
	return files
}

func TestAPushNamesValuesThatCannotBeDelivered(t *testing.T) {
	ring := newRing()
	own, foreign := encrypterTo(ring), encrypterTo(newRing())
	fleet, findings := repo.Load(fleetWithTerminals(5, func(site, value string) string {
		switch site {
		case "s00000":
			return own.Encrypt(site, "terminal", value)
		case "s00001":
			return own.Encrypt("s00000", "terminal", value)
		}
		return foreign.Encrypt(site, "terminal", value)
	}))
	checktest.NoError(t, findings.Err())
	const want = "sites/terminal.enc.yaml:4: encrypted.s00001: cannot be decrypted: it was encrypted for another site or variable, or has been changed\n" +
		"  try: set it with `atoll fleet secret import`\n" +
		"sites/terminal.enc.yaml:5: encrypted.s00002: cannot be decrypted: it is not encrypted to this hub (and 2 further values in this file)\n" +
		"  try: run `atoll fleet secret reencrypt`, or set it with `atoll fleet secret import`"
	if got := checkSecretVariables(fleet, ring.Variables()).Error(); got != want {
		t.Errorf("got\n%s", got)
	}
}

// BenchmarkPushWithSecretVariables reads, checks and renders a commit with 10,000 values, of which no file is cached.
func BenchmarkPushWithSecretVariables(b *testing.B) {
	const sites = 10_000
	ring := newRing()
	together := encrypterTo(ring)
	for _, row := range []struct {
		name    string
		encrypt func(site, value string) string
	}{
		{"plain", nil},
		{"secret", func(site, value string) string { return together.Encrypt(site, "terminal", value) }},
		{"secret, each imported alone", func(site, value string) string { return encrypterTo(ring).Encrypt(site, "terminal", value) }},
	} {
		files, opener := fleetWithTerminals(sites, row.encrypt), ring.Variables()
		push := func(b *testing.B) {
			fleet, findings := repo.Load(files)
			checktest.NoError(b, findings.Err())
			checktest.NoError(b, checkSecretVariables(fleet, opener).Err())
			_, findings = render.Render(b.Context(), fleet, nil, render.Index{})
			checktest.NoError(b, findings.Err())
		}
		b.Run(row.name, func(b *testing.B) {
			push(b) // a hub opens each key once after its start
			for b.Loop() {
				push(b)
			}
		})
	}
}

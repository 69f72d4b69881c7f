package helmchart_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/internal/checktest"
)

func chartOf(templates ...string) *wire.Chart {
	c := &wire.Chart{Release: "db", Namespace: "shop", Kubernetes: "1.36"}
	c.Files = []wire.ChartFile{{Name: "Chart.yaml", Text: "apiVersion: v2\nname: db\nversion: 1.0.0"}}
	for i := 0; i < len(templates); i += 2 {
		c.Files = append(c.Files, wire.ChartFile{Name: "templates/" + templates[i], Text: templates[i+1]})
	}
	return c
}

const secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData:\n"

// site keeps its record as JSON, as a real one does.
type site struct {
	record []byte
	live   wire.Manifest
	ahead  time.Duration

	foreign wire.Manifest // in the namespace shop
}

// install returns the entries of all Secrets and ConfigMaps.
func (s *site) install(t *testing.T, c *wire.Chart) map[string]string {
	t.Helper()
	at := helmchart.Site{Revision: 1, Now: time.Now().Add(s.ahead), Lookup: func(_, _, _, _ string) (wire.Manifest, error) {
		object := wire.Manifest{}
		maps.Copy(object, s.live)
		return object, nil
	}}
	at.Foreign = func(_, namespace, _ string) (wire.Manifest, error) {
		if namespace != "shop" {
			return nil, nil
		}
		return s.foreign, nil
	}
	if s.record != nil {
		checktest.NoError(t, json.Unmarshal(s.record, &at.Record))
	}
	out, record, err := helmchart.Install(t.Context(), c, at)
	checktest.NoError(t, err)
	if s.record, err = json.Marshal(record); err != nil {
		t.Fatal(err)
	}
	entries := map[string]string{}
	for _, d := range out.Documents {
		var o struct{ StringData map[string]string }
		checktest.NoError(t, json.Unmarshal(d.JSON, &o))
		maps.Copy(entries, o.StringData)
	}
	return entries
}

func TestEveryGeneratedValueIsKeptAndDiffersBySite(t *testing.T) {
	text := secret
	for i, call := range []string{
		"randAlphaNum 16", "randAlpha 16", "randAscii 16", "randNumeric 16", "randBytes 16", "randInt 0 1000000000000", "uuidv4",
		`shuffle "abcdefghijklmnopqrstuvwxyz"`, "now.UnixNano", `htpasswd "a" (randAlpha 9)`, `bcrypt "a"`, `encryptAES "k" "text"`,
		`genPrivateKey "ecdsa"`, `(genCAWithKey "ca" 9 (genPrivateKey "ecdsa")).Cert`, "randAlpha 9 | sha256sum | trunc 20",
	} {
		text += "  k" + string(rune('a'+i)) + ": {{ " + call + " | quote }}\n"
	}
	c := chartOf("s.yaml", text)
	var one, other site
	first, elsewhere := one.install(t, c), other.install(t, c)
	if again := one.install(t, c); len(first) != 15 || !maps.Equal(first, again) {
		t.Errorf("first %v, then %v", first, again)
	}
	for key, value := range first {
		if elsewhere[key] == value {
			t.Errorf("two sites have %s: %s", key, value)
		}
	}
}

func TestAValueFollowsItsField(t *testing.T) {
	const checksum = `{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {sum: "{{ include (print $.Template.BasePath "/%") . | sha256sum }}"}}`
	var s site
	first := s.install(t, chartOf(
		"s.yaml", secret+"  old: {{ randAlphaNum 10 }}x\n  password: {{ randAlphaNum 10 }}x\n", "a.yaml", strings.Replace(checksum, "%", "s.yaml", 1)))
	second := s.install(t, chartOf(
		"moved.yaml", secret+"  password: {{ randAlpha 32 }}x\n  added: {{ randAlphaNum 10 }}x\n", "z.yaml", strings.Replace(checksum, "%", "moved.yaml", 1)))
	if second["password"] != first["password"] || second["added"] == first["old"] || second["added"] == first["password"] {
		t.Errorf("first %v, then %v", first, second)
	}
	if back := s.install(t, chartOf("s.yaml", secret+"  old: {{ randAlphaNum 10 }}x\n")); back["old"] != first["old"] {
		t.Errorf("a value that one release did not use is lost: %v, then %v", first, back)
	}
}

func TestLookupWinsAndTheRecordBacksItUp(t *testing.T) {
	c := chartOf("s.yaml", secret+`  password: {{ with lookup "v1" "Secret" "shop" "db" }}{{ .password }}{{ else }}{{ randAlpha 12 }}{{ end }}`)
	var s site
	first := s.install(t, c)["password"]
	s.live = wire.Manifest{"password": "theirs"}
	found := s.install(t, c)["password"]
	s.live = nil
	if lost := s.install(t, c)["password"]; found != "theirs" || lost != first {
		t.Errorf("generated %q, found %q, after the Secret was lost %q", first, found, lost)
	}
}

func TestCertificates(t *testing.T) {
	forHost := func(host string) *wire.Chart {
		return chartOf("s.yaml", `{{ $ca := genCAWithKey "ca" 100 (genPrivateKey "ecdsa") }}`+
			`{{ $c := genSignedCertWithKey "db" nil (list "`+host+`") 100 $ca (genPrivateKey "ecdsa") }}`+secret+
			"  ca: {{ quote $ca.Cert }}\n  cert: {{ quote $c.Cert }}\n  key: {{ quote $c.Key }}")
	}
	var s site
	valid := func(host string) map[string]string {
		t.Helper()
		got, roots := s.install(t, forHost(host)), x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(got["ca"]))
		pair, err := tls.X509KeyPair([]byte(got["cert"]), []byte(got["key"]))
		if err == nil {
			_, err = pair.Leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: roots})
		}
		checktest.NoError(t, err)
		return got
	}
	first := valid("db.shop")
	if renamed := valid("sql.shop"); renamed["ca"] != first["ca"] {
		t.Error("another host name has replaced the CA")
	}
	s.ahead = 90 * 24 * time.Hour
	if late := valid("sql.shop"); late["ca"] == first["ca"] {
		t.Error("a CA that is about to expire is not renewed")
	}
}

func TestPreviewSaysWhatOnlyASiteCanRender(t *testing.T) {
	for name, row := range map[string]struct {
		template          string
		generates, varies bool
	}{
		"plain":              {secret + "  a: b", false, false},
		"generated":          {secret + "  a: {{ randAlpha 1 }}", true, false},
		"only its hash":      {secret + `  a: {{ (genCA "x" 1).Cert | sha256sum }}`, true, false},
		"the year":           {secret + `  a: "{{ now | date "2006" }}"`, true, false},
		"unused":             {secret + `  a: {{ "given" | default (randAlpha 9) }}`, false, false},
		"in a test hook":     {"apiVersion: v1\nkind: Pod\nmetadata: {name: t-{{ randAlpha 5 }}, annotations: {helm.sh/hook: test}}", false, false},
		"lookup":             {secret + `  a: "{{ len (lookup "v1" "Node" "" "") }}"`, false, true},
		"another at upgrade": {secret + `  a: "{{ .Release.IsUpgrade }}"`, false, true},
	} {
		request := helmchart.Request{Chart: *chartOf("s.yaml", row.template)}
		p, err := request.Render()
		if err != nil || p.Generates != row.generates || p.Varies != row.varies {
			t.Errorf("%s: %+v, %v", name, p, err)
		}
	}
}

// A chart that the hub accepts gives the same preview each time, and no chart crashes a site.
func FuzzTemplate(f *testing.F) {
	f.Add(secret+"  a: {{ randAlphaNum 3 }}\n---# next\nkind: List\nitems: [{kind: X}]", `{"$ref": "file:///x"}`)
	f.Add("metadata: {annotations: {helm.sh/hook: 'pre-install,x', helm.sh/hook-weight: a}}\na: 1\na: {{ randInt 1 1 }}", "{")
	f.Fuzz(func(t *testing.T, template, schema string) {
		c := chartOf("s.yaml", template)
		c.Files = append(c.Files, wire.ChartFile{Name: helmchart.SchemaFile, Text: schema})
		request := helmchart.Request{Chart: *c}
		first, err := request.Render()
		if err != nil {
			return
		}
		again, err := request.Render()
		if err != nil || len(first.Documents) != len(again.Documents) || first.Generates != again.Generates {
			t.Errorf("two previews differ: %+v, %+v, %v", first, again, err)
		}
		_, _, _ = helmchart.Install(t.Context(), c, helmchart.Site{Lookup: func(_, _, _, _ string) (wire.Manifest, error) { return wire.Manifest{}, nil }})
	})
}

// installedByHelm renders a chart, and returns its one object as the cluster has it.
func installedByHelm(t *testing.T, c *wire.Chart) (live wire.Manifest, entries map[string]string) {
	t.Helper()
	entries, data := (&site{}).install(t, c), wire.Manifest{}
	for key, value := range entries {
		data[key] = base64.StdEncoding.EncodeToString([]byte(value))
	}
	return wire.Manifest{"apiVersion": "v1", "kind": "Secret", "metadata": wire.Manifest{"name": "db"}, "data": data}, entries
}

func TestATakeoverKeepsGeneratedValues(t *testing.T) {
	for name, text := range map[string]string{
		"a password":       `  a: {{ randAlphaNum 16 | quote }}`,
		"any character":    `  a: {{ randAscii 40 | toJson }}`,
		"encoded twice":    `  a: {{ randAlphaNum 16 | b64enc | quote }}`,
		"bytes and a UUID": "  a: {{ randBytes 16 | quote }}\n  b: {{ uuidv4 }}",
		"shortened":        `  a: {{ randAlphaNum 64 | lower | trunc 20 | quote }}`,
		"a private key":    `  a: {{ genPrivateKey "ecdsa" | quote }}`,
		"two in a file":    `  a: "user={{ randAlpha 8 }}\npassword={{ randAlphaNum 20 }}\n"`,
		"two in a row":     `  a: "{{ randAlpha 8 }}{{ randNumeric 4 }}"`,
		"also in a URL":    "{{ $p := randAlphaNum 16 }}\n  a: postgres://till:{{ $p }}@db/shop\n  b: {{ $p | sha256sum | quote }}",
	} {
		c := chartOf("s.yaml", secret+text)
		live, want := installedByHelm(t, c)
		s := site{foreign: live}
		if got := s.install(t, c); !maps.Equal(got, want) {
			t.Errorf("%s: %q has become %q", name, want, got)
		}
		s.foreign = nil // the site has taken the Secret over
		if got := s.install(t, c); !maps.Equal(got, want) {
			t.Errorf("%s: the next release has turned %q into %q", name, want, got)
		}
	}
}

func TestATakeoverGeneratesWhatTheClusterLacks(t *testing.T) {
	const old = secret + "  a: {{ randAlpha 16 | quote }}\n"
	live, want := installedByHelm(t, chartOf("s.yaml", old))
	got := (&site{foreign: live}).install(t, chartOf("s.yaml", old+"  b: {{ randAlpha 16 | quote }}\n"))
	if got["a"] != want["a"] || got["b"] == got["a"] || len(got["b"]) != 16 {
		t.Errorf("%q has become %q", want, got)
	}
}

func TestATakeoverRefusesToReplaceAValue(t *testing.T) {
	for _, call := range []string{"randAlpha 16 | sha256sum", "randAlpha 30 | shuffle"} {
		c := chartOf("s.yaml", secret+"  a: {{ "+call+" | quote }}")
		live, entries := installedByHelm(t, c)
		_, _, err := helmchart.Install(t.Context(), c, helmchart.Site{Foreign: func(_, _, _ string) (wire.Manifest, error) { return live, nil }})
		if err == nil || !strings.Contains(err.Error(), "Secret/db/data/a") || strings.Contains(err.Error(), entries["a"]) {
			t.Errorf("%s: %v", call, err)
		}
	}
}

package redact_test

import (
	"encoding/base64"
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/status/diagnose/redact"
)

func TestShapes(t *testing.T) {
	const x = redact.Marker
	pemLine := strings.Repeat("aB3d", 16)
	for _, row := range []struct{ name, text, want string }{
		{"site token", "joined with atoll1.shop.abc-DEF_1 today", "joined with " + x + " today"},
		{"hub token", "got atollhub1.a.b.c", "got " + x},
		{"user token", "as atollu_12_abc", "as " + x},
		{"join token", "t A10" + strings.Repeat("a", 64) + "::node:pw", "t " + x},
		{"K3s token", "t K10" + strings.Repeat("a", 64) + "::server:pw", "t " + x},
		{"JWT", "sent eyJhbGciOiJub25l.e30.c2ln ok", "sent " + x + " ok"},
		{"age key", "k AGE-SECRET-KEY-1QQQ", "k " + x},
		{"password in a URL", "dial postgres://pos:p@ss/w0rd@db:5432/till", "dial postgres://pos:" + x + "@db:5432/till"},
		{"token as a URL's user", "clone https://abcdef@git.example/r", "clone https://" + x + "@git.example/r"},
		{"signed URL", `Get "https://s3.example/b?X-Amz-Expires=1&sig=abc": EOF`, `Get "https://s3.example/b?` + x + `": EOF`},
		{"logfmt", "level=INFO db_password=hunter2 user=pos", "level=INFO db_password=" + x + " user=pos"},
		{"empty value", "a token= user=pos", "a token= user=pos"},
		{"quoted", `a secret="two \" words" b=1`, `a secret="` + x + `" b=1`},
		{"JSON", `{"apiKey": "k 1", "n": 2}`, `{"apiKey": "` + x + `", "n": 2}`},
		{"JSON inside logfmt", `msg="{\"password\":\"k1\",\"n\":2}"`, `msg="{\"password\":\"` + x + `\",\"n\":2}"`},
		{"YAML", "auth:\n  password: two words\n  user: pos\n", "auth:\n  password: " + x + "\n  user: pos\n"},
		{"flag", "run --token abc --debug", "run --token " + x + " --debug"},
		{"flag in a list", "kube-apiserver-arg a=1,oidc-client-secret=abc", "kube-apiserver-arg a=1,oidc-client-secret=" + x},
		{"header", "> Authorization: Token abc\nnext", "> Authorization: " + x + "\nnext"},
		{"bearer", "with Bearer abcdefgh12", "with Bearer " + x},
		{"key", "a\n-----BEGIN EC PRIVATE KEY-----\nabc\n-----END EC PRIVATE KEY-----\nb", "a\n" + x + "\nb"},
		{"key without its end", "a -----BEGIN PRIVATE KEY-----\nabc", "a " + x},
		{"key without its start", "stdout F " + pemLine + "\n", "stdout F " + x + "\n"},
		{"a digest stays", "pull a@sha256:" + strings.Repeat("ab12", 16), "pull a@sha256:" + strings.Repeat("ab12", 16)},
		{"names of files and Secrets stay", "a token-file=/etc/t secretName: pos", "a token-file=/etc/t secretName: pos"},
		{"already removed", "token: " + x + "\n", "token: " + x + "\n"},
	} {
		if got := new(redact.Redactor).Text(row.text); got != row.want {
			t.Errorf("%s:\n got %q\nwant %q", row.name, got, row.want)
		}
	}
}

func TestValues(t *testing.T) {
	const secret = `corr<ect "horse"/battery`
	var r redact.Redactor
	r.Add(secret + "\n")
	r.Add("host = db\npassword = inner-secret\n")
	r.Add("1234")
	r.Harvest("http://proxy:p%40ssword@proxy.example:3128")
	inJSON, err := json.Marshal(secret)
	if err != nil {
		t.Fatal(err)
	}
	for _, form := range []string{
		secret, url.QueryEscape(secret), strings.Trim(string(inJSON), `"`), base64.RawStdEncoding.EncodeToString([]byte(secret)),
		"inner-secret", "p@ssword",
	} {
		if got := r.Text("saw " + form + " here"); got != "saw "+redact.Marker+" here" {
			t.Errorf("%q became %q", form, got)
		}
	}
	if text := "port 1234 of proxy.example"; r.Text(text) != text {
		t.Errorf("too much was removed: %q", r.Text(text))
	}
}

func TestFieldsOfAFile(t *testing.T) {
	const secret = "Zx81=k:Qp"
	for name, file := range map[string]string{
		"environment": "MODE=disabled\r\nexport TERMINAL=" + secret + "\r\n",
		"YAML":        "psp:\n  mode: disabled\n  hmac: " + secret + " # rotated\n",
		"TOML":        "mode = 'disabled'\nhmac = \"" + secret + "\"\n",
		"JSON":        `{"mode":"disabled","keys":[{"hmac":"` + secret + `"}]}`,
	} {
		var r redact.Redactor
		r.AddFields(file)
		if got := r.Text("key " + secret + " is disabled"); got != "key "+redact.Marker+" is disabled" {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestJSON(t *testing.T) {
	var r redact.Redactor
	got, err := r.JSON(json.RawMessage(`{"big":9007199254740993,"list":["a token=x\"y"],"password":"p"}`))
	want := `{"big":9007199254740993,"list":["atoken=[redacted]"],"password":"[redacted]"}`
	if err != nil || strings.Join(strings.Fields(string(got)), "") != want {
		t.Errorf("%s, %v", got, err)
	}
}

// A known value never survives, whatever surrounds or overlaps it.
func FuzzText(f *testing.F) {
	f.Add("password=", "hunter2!", " x")
	f.Add(`"token":"\`, "abcabcabc", "abc")
	f.Add("https://u:", "se cret\nline", "@host?a")
	f.Add("--token [", "-----BEGIN PRIVATE KEY-----", `\"`)
	f.Fuzz(func(t *testing.T, before, secret, after string) {
		var r redact.Redactor
		r.Add(secret)
		r.AddFields(secret)
		got := r.Text(before + secret + after + secret)
		if len(secret) < redact.MinBytes || len(secret) > 16<<10 {
			return
		}
		for piece := range strings.SplitSeq(got, redact.Marker) {
			if strings.Contains(piece, secret) {
				t.Errorf("%q is still in %q", secret, got)
			}
		}
	})
}

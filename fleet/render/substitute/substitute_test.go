package substitute_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/substitute"
)

// atSite returns a text as a site applies it.
func atSite(t *testing.T, rules substitute.Rules, text string) any {
	t.Helper()
	object := wire.Manifest{"text": text}
	rules.Protect(object)
	if _, err := wire.Fill(object, map[string]any{"lanes": int64(4), "site": "oslo", "timezone": "UTC"}); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return object["text"]
}

func TestProtect(t *testing.T) {
	chart := substitute.Rules{Declared: []string{"lanes"}}
	own := substitute.Rules{Declared: []string{"lanes"}, Requested: substitute.Builtin()}
	for name, row := range map[string]struct {
		rules substitute.Rules
		text  string
		want  any
	}{
		"a variable keeps its type":        {chart, "${lanes}", int64(4)},
		"builtins and escapes":             {chart, "${site} $${HOME}", "oslo ${HOME}"},
		"a script":                         {chart, "${HOME} ${PORT:-80} ${lanes} ${", "${HOME} ${PORT:-80} 4 ${"},
		"a variable inside a default":      {chart, "${N:-${lanes}}", "${N:-4}"},
		"foreign text keeps its escapes":   {chart, "${env:A} $${1} $${lanes}", "${env:A} $${1} ${lanes}"},
		"a dashboard's own site":           {chart, "${datasource} ${site}", "${datasource} ${site}"},
		"the user's site beside a script":  {own, "${HOME} ${site}", "${HOME} oslo"},
		"a loop's own site":                {own, "for site in a b; do ping ${site}; done; $${1}", "for site in a b; do ping ${site}; done; $${1}"},
		"a setting named site":             {own, "site=${site}", "site=oslo"},
		"variables only":                   {substitute.Rules{Mode: wire.SubstituteVariables, Declared: []string{"lanes"}}, "${lanes} ${site} $${1}", "4 ${site} $${1}"},
		"a secret that looks like syntax":  {substitute.Rules{Declared: []string{"lanes"}, Verbatim: []string{"a$${lanes}"}}, "pw=a$${lanes}", "pw=a$${lanes}"},
		"a builtin that has no value here": {substitute.Rules{Unavailable: []string{"site"}}, "${site}", "${site}"},
	} {
		if got := atSite(t, row.rules, row.text); got != row.want {
			t.Errorf("%s: got %#v, want %#v", name, got, row.want)
		}
	}
}

// Whatever the text is, a site can fill it in, and with substitution off the site gets the text itself.
func FuzzProtect(f *testing.F) {
	for _, text := range []string{"$${lanes}${", "$$${${}}", "${a${lanes}", "${lanes}$${x}"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		atSite(t, substitute.Rules{Declared: []string{"lanes"}}, text)
		if got := atSite(t, substitute.Rules{Mode: wire.SubstituteOff, Declared: []string{"lanes"}}, text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	})
}

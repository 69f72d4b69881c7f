package series

import (
	"strings"
	"testing"
)

func TestMatchers(t *testing.T) {
	for _, row := range []struct{ selector, yes, no string }{
		{`sales_total{result="failed"}`, "failed", "failed twice"},
		{` sales_total { result != 'it\'s ok' , } `, "", "it's ok"},
		{`sales_total{code=~"5..|429"}`, "429", "4290"},
		{"sales_total{code!~`2\\d\\d`}", "500", "204"},
		{`sales_total{path="/a,b}\"", code="200"}`, `/a,b}"`, "/a"},
	} {
		s, err := Parse(row.selector)
		if err != nil || s.Name != "sales_total" || !s.Matchers[0].Matches(row.yes) || s.Matchers[0].Matches(row.no) {
			t.Errorf("%s: %+v, %v", row.selector, s, err)
		}
	}
}

func TestMistakes(t *testing.T) {
	for text, want := range map[string]string{
		`rate(sales_total[5m])`:    "is not a metric name",
		`{result="failed"}`:        "is not a metric name",
		`a{x="1"} / b{x="1"}`:      "has no label matcher",
		`a{result=failed}`:         "has no label matcher at result=failed",
		`a{x="1" y="2"}`:           "has no label matcher",
		`a{x=~"a)(b"}`:             "invalid value for the label x",
		`a{x=~"\d"}`:               "invalid value for the label x",
		strings.Repeat("a", 1<<10): "is longer than",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: got %v, want %s", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(`a{b="c",d=~'e.*',f!=""}`)
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := Parse(text); err == nil && !strings.HasPrefix(strings.TrimSpace(text), s.Name) {
			t.Errorf("%q has the name %q", text, s.Name)
		}
	})
}

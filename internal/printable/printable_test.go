package printable_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/printable"
)

func TestTextStaysText(t *testing.T) {
	for _, row := range []struct{ name, given, text, line string }{
		{"letters", "Zürich 東京 👩\u200d🍳", "Zürich 東京 👩\u200d🍳", "Zürich 東京 👩\u200d🍳"},
		{"colour", "\x1b[31mred", `\u001b[31mred`, `\u001b[31mred`},
		{"overwriting", "bad\rgood\b\x7f", `bad\u000dgood\u0008\u007f`, `bad\u000dgood\u0008\u007f`},
		{"C1", "\u009b2J\u0085", `\u009b2J\u0085`, `\u009b2J\u0085`},
		{"C1 as a byte", "\x9b2J", `\x9b2J`, `\x9b2J`},
		{"reordering", "a\u202eb", `a\u202eb`, `a\u202eb`},
		{"lines and cells", "a\tb\nc\r\nd", "a\tb\nc\r\nd", "a b c d"},
	} {
		if text, line := printable.Text(row.given), printable.Line(row.given); text != row.text || line != row.line {
			t.Errorf("%s: the text is %q, the line %q", row.name, text, line)
		}
	}
}

func TestACharacterMaySpanWrites(t *testing.T) {
	const given = "ü東👩\u009b\xe6 end"
	var out strings.Builder
	w := printable.NewWriter(&out)
	for _, b := range []byte(given) {
		_, err := w.Write([]byte{b})
		checktest.NoError(t, err)
	}
	if out.String() != printable.Text(given) {
		t.Errorf("it wrote %q", out.String())
	}
}

func TestJSONKeepsItsValue(t *testing.T) {
	const given = "\x1b\r\n\x7f\u009b\u202e\\"
	var out strings.Builder
	var got string
	checktest.NoError(t, json.NewEncoder(printable.NewWriter(&out)).Encode(given))
	checktest.NoError(t, json.Unmarshal([]byte(out.String()), &got))
	if got != given || strings.ContainsAny(out.String(), "\x7f\u009b\u202e") {
		t.Errorf("%q was read as %q", out.String(), got)
	}
}

func TestACellAddsNoRow(t *testing.T) {
	var out strings.Builder
	printable.Rowf(&out, "%s\t%03d\t%v\n", "a\nb", 7, []string{"c\td"})
	if out.String() != "a b\t007\t[c d]\n" {
		t.Errorf("the row is %q", out.String())
	}
}

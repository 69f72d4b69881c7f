package textfile_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/textfile"
)

func TestDecodeAndCheck(t *testing.T) {
	pointer := "version https://git-lfs.github.com/spec/v1\noid sha256:" + strings.Repeat("a", 64) + "\nsize 3\n"
	for name, row := range map[string]struct{ data, text, problem string }{
		"line endings":        {data: "a\r\nb\rc\n", text: "a\nb\nc\n"},
		"marks":               {data: "\ufeff\ufeffa\n\ufeffb\ufeff", text: "a\nb\ufeff"},
		"a surrogate pair":    {data: "\xff\xfe\x3d\xd8\x00\xde", text: "😀"},
		"half a pair":         {data: "\xff\xfe\x3d\xd8a\x00", problem: "damaged"},
		"a real U+FFFD":       {data: "\xfe\xff\xff\xfd", text: "\ufffd"},
		"the same in UTF-8":   {data: "\ufeff\ufffd", text: "\ufffd"},
		"UTF-16, cut":         {data: "\xff\xfea\x00b", problem: "damaged"},
		"UTF-16, unmarked":    {data: "a\x00\r\x00\n\x00", problem: "0x00"},
		"UTF-32":              {data: "\xff\xfe\x00\x00a\x00\x00\x00", problem: "0x00"},
		"Latin-1":             {data: "{{ a }}\r\n\xfc", problem: "Latin-1"},
		"a pointer":           {data: pointer, problem: "LFS"},
		"text about pointers": {data: pointer + "is a pointer", text: pointer + "is a pointer"},
	} {
		text := textfile.Decode([]byte(row.data))
		p := textfile.Check(text)
		if (row.problem == "" && (p != nil || string(text) != row.text)) ||
			(row.problem != "" && (p == nil || !strings.Contains(p.Text, row.problem) || string(text) != row.data)) {
			t.Errorf("%s: %q, %+v", name, text, p)
		}
	}
}

// A kustomization is checked after one decoding, and must not change with another.
func FuzzDecode(f *testing.F) {
	for _, seed := range []string{"\r\ufeff\n", "\xff\xfe\xff\xfea\x00", "\ufeff\xff\xfea\x00", "\xfe\xff\x00\r"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		text := textfile.Decode(data)
		if again := textfile.Decode(text); !bytes.Equal(again, text) || len(text) > 2*len(data) {
			t.Errorf("%q gives %q, and then %q", data, text, again)
		}
		textfile.Check(text)
	})
}

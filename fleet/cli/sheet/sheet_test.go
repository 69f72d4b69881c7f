package sheet_test

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/atollhq/atoll/fleet/cli/sheet"
	"github.com/atollhq/atoll/internal/remedy"
)

func asUTF16(text string, bigEndian bool) string {
	var out []byte
	for _, u := range utf16.Encode([]rune(text)) {
		if bigEndian {
			u = u<<8 | u>>8
		}
		out = append(out, byte(u), byte(u>>8))
	}
	return string(out)
}

var forms = []struct{ name, file, encoding, note string }{
	{name: "plain", file: "site,name\ns1,Köln\n"},
	{name: "semicolons and a BOM", file: "\ufeffSite;Name\r\ns1;Köln\r\n"},
	{name: "Excel's Unicode text", file: asUTF16("\ufeffSITE\tNAME\r\ns1\tKöln\r\n", false)},
	{name: "UTF-16BE without a BOM", file: asUTF16("site,name\ns1,Köln", true), encoding: "utf-16be"},
	{name: "Windows-1252", file: "site;name\r\ns1;K\xf6ln\r\n", encoding: "cp1252"},
	{name: "Chinese", file: "site,name\ns1,K\x81\x30\x8b\x32ln\n", encoding: "GB18030"},
	{name: "UTF-8 despite the flag", file: "site,name\ns1,Köln\n", encoding: "windows-1250", note: "does not apply"},
	{name: "DOS code page", file: "site;name\r\ns1;K\x94ln\r\n\x1a", encoding: "cp850"},
	{name: "old Macintosh", file: "site,name\rs1,K\x9aln\r", encoding: "macroman"},
	{name: "sep line", file: "sep=~\r\nsite~name\r\ns1~Köln\r\n"},
	{name: "empty rows and columns", file: ";;\n\nsite;name;;\n;;;\ns1;Köln;;\n ; \n"},
	{name: "spaces and quotes", file: "\"site\", \"name\"\n s1\u00a0, \"Köln\"\n"},
	{name: "title", file: "Shops, 19\" racks\n\nsite;name\ns1;Köln\n", note: "header is in line 3"},
	{name: "joined files", file: "\ufeffsite,name\ns1,Köln\n\ufeffsite,name\n"},
	{name: "text formula", file: "site,name\ns1,\"=\"\"Köln\"\"\"\n"},
}

func TestFormsOfOneTable(t *testing.T) {
	for _, form := range forms {
		table, err := sheet.Read(strings.NewReader(form.file), sheet.Options{Key: "site", Encoding: form.encoding})
		if err != nil {
			t.Errorf("%s: %v", form.name, err)
			continue
		}
		if len(table.Rows) != 1 || fmt.Sprint(table.Rows[0].Cells) != "[s1 Köln]" || strings.ToLower(fmt.Sprint(table.Header)) != "[site name]" {
			t.Errorf("%s: got %+v", form.name, table)
		}
		if notes := strings.Join(table.Notes, ""); !strings.Contains(notes, form.note) || (form.note == "" && notes != "") {
			t.Errorf("%s: notes are %q, want %q", form.name, notes, form.note)
		}
	}
}

func TestLinesAndEmptyCells(t *testing.T) {
	table, err := sheet.Read(strings.NewReader("sep=\t\nsite\ta\tb\n\ns1\t\t\"x\ny\"\ns2\n"), sheet.Options{Key: "site"})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprintf("%d %q %d %q", table.Rows[0].Line, table.Rows[0].Cells, table.Rows[1].Line, table.Rows[1].Cells),
		`4 ["s1" "" "x\ny"] 6 ["s2" "" ""]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestErrorsQuoteNoCell(t *testing.T) {
	for file, want := range map[string]string{
		"":                                          "no header",
		"s1,10.0.0.1,hunter2\n":                     "no header",
		"site,password\ns1,a\ns2,hunter2\"x":        "line 3",
		"site,password\ns1,\"hunter2\ns2,b":         "line 2",
		"\ufeffsite,password\ns1,hunter2\xe4":       "line 2: a character is damaged",
		"site,password\ns1,hunter2\xe4":             "--encoding",
		asUTF16("site,password\ns1,hunter2", false): "--encoding",
		asUTF16("\ufeffsite,password\ns1,hunter2", false) + "\x3d\xd8": "line 2: a character is damaged",
		"PK\x03\x04hunter2": "workbook",
		"site\n" + strings.Repeat("a\n", sheet.MaxRows+1): "more than 50000 rows",
		strings.Repeat("a", sheet.MaxBytes+1):             "larger than 16 MiB",
	} {
		_, err := sheet.Read(strings.NewReader(file), sheet.Options{Key: "site"})
		if err == nil || !strings.Contains(err.Error()+remedy.Of(err), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%.40q: got %v, want %q", file, err, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, form := range forms {
		f.Add(form.file)
	}
	f.Fuzz(func(t *testing.T, file string) {
		table, err := sheet.Read(strings.NewReader(file), sheet.Options{Key: "site"})
		if err != nil {
			return
		}
		line := table.HeaderLine
		for _, row := range table.Rows {
			if row.Line <= line || len(row.Cells) < len(table.Header) || !utf8.ValidString(strings.Join(row.Cells, ",")) {
				t.Fatalf("after line %d, with header %q: %+v", line, table.Header, row)
			}
			line = row.Line
		}
	})
}

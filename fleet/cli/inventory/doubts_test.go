package inventory_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/cli/inventory"
)

func TestDoubtfulCellsAndRowsAreNamed(t *testing.T) {
	const cell = ", column var:a: the cell is read as written, but looks like "
	for rows, want := range map[string]string{
		"s1;#N/A\ns2;#DIV/0!\ns3;#BEZUG!\ns4;#####": "lines 2, 3, 4, 5" + cell + "a spreadsheet's error",
		"s1;4.21E+12\ns2;4,21E+12":                  "lines 2, 3" + cell + "a long number",
		"s1;01-Mar":                                 "into a date",
		"s1;=B2&C2":                                 "a formula",
		"s1;NULL":                                   "a placeholder",
		"s1;KÃ¶ln":                                  "saved again",
		"s1;\"Harbour\ns2;Old Town\"\ns3;Airport": "line 2: a quoted cell spans",
		"s1;\"Main Street 1\nOld Town; Oslo\"":    "",
		"s1;#FF0000;#N/A\ns2;Köln\ns3;1E10":       "",
	} {
		notes := read(t, "site;var:a;password\n"+rows).Notes
		if got := strings.Join(notes, "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: the notes are %q, want %q", rows, got, want)
		}
	}
}

func TestLineBreaksInTheHeader(t *testing.T) {
	sites, problems := read(t, "\"Time\r\nzone\",site,\"label:\nregion\"\nEurope/Oslo,s1,north\n").Sites()
	if len(problems) > 0 || len(sites) != 1 || sites[0].TimeZone != "Europe/Oslo" || sites[0].Labels["region"] != "north" || sites[0].Line != 4 {
		t.Errorf("got %+v and %v", sites, problems)
	}
}

func TestDamagedFilesAreRefused(t *testing.T) {
	for file, want := range map[string]string{
		"site,var:a\ns1,Città\ns2,Forl\xec\n":   "line 3: a character is damaged, or not in UTF-8",
		"site,var:a\rs1,Forl\xec\rs2,Città\r":   "line 2: a character is damaged, or not in UTF-8",
		"site,\"password\ns1,hunter2\"\ns2,x\n": "line 1: a cell of the header spans",
	} {
		_, err := inventory.Read(strings.NewReader(file), "")
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", file, err, want)
		}
	}
}

func TestATitleThatIsTheNameOfTheKeyColumn(t *testing.T) {
	for _, title := range []string{"Site;;", "SITE", ";Site:;\n;;\nExported in May;;"} {
		sites, problems := read(t, title+"\nsite;time zone\ns1;Europe/Oslo\n").Sites()
		if len(problems) > 0 || len(sites) != 1 || sites[0].TimeZone != "Europe/Oslo" {
			t.Errorf("%q: got %+v and %v", title, sites, problems)
		}
	}
	// The second file is two that were joined, and s0 must not vanish as a title.
	for _, top := range []string{"Site,all", "site\ns0"} {
		_, problems := read(t, top+"\nsite,time zone,label:a\ns1,Europe/Oslo,b\n").Sites()
		if len(problems) == 0 || !strings.Contains(problems[0].Text, "the header in line 1") {
			t.Errorf("%q: got %v", top, problems)
		}
	}
}

func TestAFixedTimeZoneGetsOneNote(t *testing.T) {
	notes := read(t, "site,time zone\ns1,UTC\ns2,EST\ns3,EST\n").Notes
	if len(notes) != 1 || !strings.HasPrefix(notes[0], "line 3") || !strings.Contains(notes[0], "America/New_York") {
		t.Errorf("got %q", notes)
	}
}

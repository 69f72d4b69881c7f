package siteimport_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/cli/siteimport"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

func withSecrets() fstest.MapFS {
	files := repository()
	files["fleet.yaml"].Data = []byte("fleet: 1\nteams: {a: {namespaces: [a], variables: [pointsKey]}}\n")
	files["apps/cards/app.yaml"] = &fstest.MapFile{Data: []byte("variables: {terminalKey: {type: secret}}\n")}
	files["sites/more.yaml"] = &fstest.MapFile{Data: []byte("site: '0421'\n---\nsite: clear\nvariables: {terminalKey: a}\n")}
	return files
}

// importSecrets writes to files, and plays a hub whose cipher is hexadecimal.
func importSecrets(t *testing.T, files fstest.MapFS, csv string) (siteimport.SecretsResult, []inventory.Problem) {
	t.Helper()
	stored := checktest.Must(siteimport.OpenSecrets(files))
	sites, problems := checktest.Must(inventory.Read(strings.NewReader(csv), "")).SiteSecrets()
	items, more := stored.FromCSV(sites)
	if problems = append(problems, more...); len(problems) > 0 {
		return siteimport.SecretsResult{}, problems
	}
	var answers []hubapi.EncryptedVariable
	for _, item := range items {
		answers = append(answers, hubapi.EncryptedVariable{Encrypted: fmt.Sprintf("ENC[atoll,1,%x]", item.Value)})
	}
	result := checktest.Must(stored.Apply(items, answers))
	for name, data := range result.Files {
		files[name] = &fstest.MapFile{Data: data}
	}
	return result, nil
}

func TestImportSecrets(t *testing.T) {
	files := withSecrets()
	for _, step := range []struct{ csv, want string }{
		{"site,Secret:Terminal Key,secret:points.pointsKey\nlab,a,\n0421,b,c\n", "[lab/terminalKey 0421/terminalKey 0421/points.pointsKey] [] 0, 2 files"},
		{"site,secret:terminalKey\n0421,b\nlab,a\n", "[] [] 2, 0 files"},
		{"site,secret:terminalKey\n0421,c\nlab,\n", "[] [0421/terminalKey] 0, 1 files"},
	} {
		r, problems := importSecrets(t, files, step.csv)
		if got := fmt.Sprintf("%v %v %d, %d files", r.Added, r.Changed, r.Unchanged, len(r.Files)); got != step.want {
			t.Errorf("%q gives %s, %v", step.csv, got, problems)
		}
	}
	const want = "variable: terminalKey\nencrypted:\n  \"0421\": ENC[atoll,1,63]\n  lab: ENC[atoll,1,61]\n"
	if got := string(files["sites/terminalKey.enc.yaml"].Data); !strings.HasSuffix(got, want) {
		t.Errorf("the file is\n%s", got)
	}
}

func TestProblemsQuoteNoSecret(t *testing.T) {
	for csv, want := range map[string]string{
		"site,terminalKey\nlab,hunter2\n":                                        "no column of secrets",
		"site,secret:terminalKy\nlab,hunter2\n":                                  "did you mean terminalKey",
		"site,secret:code\nlab,hunter2\n":                                        "as a secret",
		"site,secret:terminalKey\nhunter2,lab\n":                                 "declares no such site",
		"site,secret:terminalKey\nlab,hunter2\nlab,hunter3\n":                    "differs from line 2",
		"site,secret:terminalKey\nlab,hunter2,b\n":                               "has 3 cells",
		"site,secret:terminalKey\nlab,#N/A\n":                                    "a spreadsheet's error value",
		"site,secret:terminalKey\nlab,4.12346E+15\n":                             "has rounded",
		"site,secret:terminalKey\nclear,hunter2\n":                               "more.yaml:4 sets it in clear text",
		"site,secret:terminalKey,secret:terminal_key\nlab,a,hunter2\n":           "another column",
		"site,secret:terminalKey\nlab," + strings.Repeat("hunter2", 3000) + "\n": "more than 16 KiB",
	} {
		_, problems := importSecrets(t, withSecrets(), csv)
		if got := fmt.Sprint(problems); !strings.Contains(got, want) || strings.Contains(got, "hunter") {
			t.Errorf("%.60q gives %s, want %s", csv, got, want)
		}
	}
	_, problems := build(t, withSecrets(), "site,variable:terminalKey\nnew,hunter2\n")
	if got := fmt.Sprint(problems); !strings.Contains(got, "secret import") || strings.Contains(got, "hunter") {
		t.Errorf("a secret as a plain variable gives %s", got)
	}
}

func TestAValueThatNoAppWouldGetIsRefused(t *testing.T) {
	files := withSecrets()
	importSecrets(t, files, "site,secret:cards.terminalKey\nlab,old\n")
	if _, problems := importSecrets(t, files, "site,secret:terminalKey\nlab,new\n0421,new\n"); len(problems) != 1 || problems[0].Line != 2 {
		t.Errorf("got %v", problems)
	}
}

func TestSecretsSpillIntoAFurtherFile(t *testing.T) {
	files, csv, sites := withSecrets(), "site,secret:terminalKey\n", ""
	for i := range 300 {
		sites += fmt.Sprintf("---\nsite: s%d\n", i)
		csv += fmt.Sprintf("s%d,%s\n", i, strings.Repeat("k", 16_000))
	}
	files["sites/many.yaml"] = &fstest.MapFile{Data: []byte(sites)}
	result, _ := importSecrets(t, files, csv)
	fleet, findings := repo.Load(files)
	if len(findings) > 0 || len(result.Files) != 2 || fleet.Site("s299").Variables["terminalKey"].File != "sites/terminalKey-2.enc.yaml" {
		t.Errorf("%d files, %v", len(result.Files), findings)
	}
}

package siteimport_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/cli/siteimport"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

func repository() fstest.MapFS {
	return fstest.MapFS{
		"fleet.yaml":         {Data: []byte("fleet: 1\n")},
		"apps/pos/app.yaml":  {Data: []byte("variables:\n  code: {type: string}\n  tills: {type: int, max: 20}\n  kiosk: {type: bool}\n")},
		"sites/by-hand.yaml": {Data: []byte("site: lab\n")},
	}
}

func build(t *testing.T, files fstest.MapFS, csv string) (siteimport.Result, []inventory.Problem) {
	t.Helper()
	file, err := inventory.Read(strings.NewReader(csv), "")
	checktest.NoError(t, err)
	sites, problems := file.Sites()
	result, more, err := siteimport.Build(files, siteimport.DefaultFile, sites)
	checktest.NoError(t, err)
	return result, append(problems, more...)
}

func TestTheHubReadsWhatTheCellsSay(t *testing.T) {
	for _, text := range []string{"0421", "0489", "1.30", "true", "null", "2026-01-02", "a: b # c", "x\n---\nsite: other", "Köln"} {
		files := repository()
		csv := "site,label:store,variable:code,VARIABLE:POS.TILLS,variable:kiosk\n0421,0421,\"" + text + "\",4.0,TRUE\n"
		result, problems := build(t, files, csv)
		files[siteimport.DefaultFile] = &fstest.MapFile{Data: result.YAML}
		fleet, findings := repo.Load(files)
		if len(problems)+len(findings) > 0 || len(fleet.Objections) > 0 || len(fleet.Sites) != 2 {
			t.Fatalf("%q: %v %v\n%s", text, problems, findings, result.YAML)
		}
		s := fleet.Site("0421")
		if v := s.Variables; s.Labels["store"] != "0421" || v["code"].Value != text || v["pos.tills"].Value != int64(4) || v["kiosk"].Value != true {
			t.Errorf("%q: got %+v", text, s)
		}
		if again, _ := build(t, files, csv); again.Unchanged != 1 || len(again.Removed) > 0 {
			t.Errorf("%q: the second import gives %+v", text, again)
		}
	}
}

func TestAVariableInWords(t *testing.T) {
	files := repository()
	files["apps/pos/app.yaml"].Data = []byte("variables: {shopName: {type: string}}")
	if r, problems := build(t, files, "site,Variable: Shop Name\ns1,Harbour\n"); len(problems) > 0 || !strings.Contains(string(r.YAML), "shopName: Harbour") {
		t.Errorf("got %v and %s", problems, r.YAML)
	}
}

func TestChangesSinceTheLastImport(t *testing.T) {
	files := repository()
	first, _ := build(t, files, "site,label:a\ns1,x\ns2,x\ns3,x\n")
	files[siteimport.DefaultFile] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(string(first.YAML), "\n", "\r\n"))}
	r, _ := build(t, files, "site,label:a\ns4,x\ns2,y\ns1,x\n")
	if got := fmt.Sprint(r.Added, r.Changed, r.Removed, r.Unchanged); got != "[s4] [s2] [s3] 1" {
		t.Errorf("got %s", got)
	}
}

func TestProblems(t *testing.T) {
	_, problems := build(t, repository(), "site;variable:tills;variable:cod\nlab;1.234;x\ns2;21;y\n")
	got := fmt.Sprint(problems)
	for _, want := range []string{"already declared in sites/by-hand.yaml:1", "{2 variable:tills is not a whole number", "did you mean code?", "{3 variable:tills"} {
		if !strings.Contains(got, want) || len(problems) != 4 {
			t.Errorf("%s lacks %q", got, want)
		}
	}
	for target, want := range map[string]string{"sites/by-hand.yaml": "not written by an import", "../x.yaml": "would not read", "sites/x.csv": "would not read"} {
		if _, _, err := siteimport.Build(repository(), target, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", target, err, want)
		}
	}
}

package inventory_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/cli/inventory"
)

const (
	fingerprint = "SHA256:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU"
	goodFile    = "Site;IP Address;Port;User Name;Password;Host-Key;Node;Role;Via;Args;Notes;Label: Region;Time Zone;variable:shopName\n" +
		"s1;10.0.0.1;;;;;;;;;back office;south;Europe/Rome;0421\n" +
		"s1;[FD00::2]:2222;;admin;secret;256 " + fingerprint + " root@n2 (ED25519);Till-1;Agent;s1/n1;--node-label a=b;;south\n" +
		"s2;10.0.0.1;22.0;;;;;;s2/n1\n"
	badFile = "site,host,port,user,pasword,role,node,via,host key,args,time zone,label:a\n" +
		"hunter2!,10100200101,hunter2,hunter2 x,,hunter2,hunter2!,hunter2,hunter2,--token hunter2\n" +
		"s1,10.0.0.1,,,,,n1,,,,hunter2,hunter2!\n" +
		"s1,10.0.0.1:22,,,,,n1,,,,Europe/Rome\n" +
		"s1,10.0.0.3,,,hunter,2,,,,,,,x\n"
)

func read(t *testing.T, text string) *inventory.File {
	t.Helper()
	f, err := inventory.Read(strings.NewReader(text), "")
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestOneFileListsMachinesAndSites(t *testing.T) {
	f := read(t, goodFile)
	machines, problems := f.Machines(inventory.Defaults{User: "root"})
	var got []string
	for _, m := range machines {
		got = append(got, fmt.Sprintf("%d %s %s@%s %s %s %s|%s|%s|%s", m.Line, m.Site, m.User, m.Address(), m.Password.Reveal(), m.Role, m.Node, m.Via, m.HostKey, m.Args))
	}
	want := []string{
		"2 s1 root@10.0.0.1:22  server |||[]",
		"3 s1 admin@[fd00::2]:2222 secret agent till-1|s1/n1|" + fingerprint + "|[--node-label a=b]",
		"4 s2 root@10.0.0.1:22  server |s2/n1||[]",
	}
	if len(problems) > 0 || !slices.Equal(got, want) {
		t.Errorf("got %q and %v", got, problems)
	}
	if text := fmt.Sprintf("%+v %#v", machines, machines); strings.Contains(text, "secret") {
		t.Errorf("a machine prints its password: %s", text)
	}
	sites, problems := f.Sites()
	if got, want := fmt.Sprint(sites), "[{s1 2 Europe/Rome map[region:south] map[shopName:{0421 2 variable:shopName}]} {s2 4  map[] map[]}]"; got != want || len(problems) > 0 {
		t.Errorf("got %s and %v", got, problems)
	}
	if len(f.Notes) != 2 || !strings.Contains(f.Notes[1], "ignored: Notes ") {
		t.Errorf("notes: %q", f.Notes)
	}
}

func TestAllProblemsAtOnceAndNoValues(t *testing.T) {
	f := read(t, badFile)
	_, ofMachines := f.Machines(inventory.Defaults{User: "root"})
	_, ofSites := f.Sites()
	for want, problems := range map[string][]inventory.Problem{
		"1 pasword,2 site,2 port,2 host,2 user,2 node,2 role,2 via,2 host key,2 args,4 host,4 node,5 ,": ofMachines,
		"1 pasword,2 site,3 time zone,3 label:a,4 time zone,5 ,":                                        ofSites,
	} {
		got := ""
		for _, p := range problems {
			got += fmt.Sprintf("%d %s,", p.Line, p.Column)
		}
		if got != want || strings.Contains(fmt.Sprint(problems), "hunter") {
			t.Errorf("got %s, want %s\n%v", got, want, problems)
		}
	}
}

func FuzzFile(f *testing.F) {
	f.Add(goodFile)
	f.Add(badFile)
	f.Fuzz(func(t *testing.T, text string) {
		file, err := inventory.Read(strings.NewReader(text), "")
		if err != nil {
			return
		}
		file.Sites()
		machines, problems := file.Machines(inventory.Defaults{User: "root"})
		if len(problems) > 0 {
			return
		}
		for _, m := range machines {
			// These reach known_hosts, a command that the user is told to paste, and sudo's input.
			if m.Host == "" || m.Site == "" || strings.ContainsAny(m.Host+m.Site+m.Node+m.Via, " \n',*") || strings.Contains(m.Password.Reveal(), "\n") {
				t.Fatalf("accepted %+v", m)
			}
		}
	})
}

package datastore_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
)

func TestParseCluster(t *testing.T) {
	id, members, err := datastore.ParseCluster("n1=127.0.0.1:2380, n2=http://127.0.0.1:2390,n3=[::1]:2400", "", false)
	if err != nil || len(members) != 3 {
		t.Fatalf("%v, %v", members, err)
	}
	again, shuffled, err := datastore.ParseCluster("n3=[::1]:2400,n1=127.0.0.1:2380,n2=127.0.0.1:2390", "", false)
	if err != nil || again != id {
		t.Errorf("the order of words changes the id of the group: %x, %x, %v", id, again, err)
	}
	seen := map[uint64]bool{}
	for i, m := range members {
		if m.ID == 0 || seen[m.ID] || m.ID != shuffled[i].ID {
			t.Errorf("id of %s: %x, %x", m.Name, m.ID, shuffled[i].ID)
		}
		seen[m.ID] = true
	}
	if other, _, _ := datastore.ParseCluster("n1=127.0.0.1:2380,n2=127.0.0.1:2390,n3=[::1]:2400", "another", false); other == id {
		t.Error("the token does not change the id of the group")
	}
}

func TestParseClusterRefuses(t *testing.T) {
	for _, row := range []struct {
		name, words string
		tls         bool
		says        string
	}{
		{"no name", "127.0.0.1:2380", false, "not name=address"},
		{"no port", "n1=127.0.0.1", false, "missing port"},
		{"empty", "", false, "not name=address"},
		{"same name", "n1=127.0.0.1:1,n1=127.0.0.1:2", false, "twice"},
		{"same address", "n1=127.0.0.1:1,n2=127.0.0.1:1", false, "twice"},
		{"six", "a=h:1,b=h:2,c=h:3,d=h:4,e=h:5,f=h:6", false, "at most 5"},
		{"plain with certificates", "n1=http://h:1", true, "https"},
		{"another scheme", "n1=ftp://h:1", false, "scheme"},
	} {
		t.Run(row.name, func(t *testing.T) {
			_, _, err := datastore.ParseCluster(row.words, "", row.tls)
			if err == nil || !strings.Contains(err.Error(), row.says) {
				t.Errorf("%v, want %q in it", err, row.says)
			}
			if remedy.Of(err) == "" {
				t.Error("no remedy")
			}
		})
	}
}

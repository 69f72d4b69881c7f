package resolvconf_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/network/resolvconf"
)

const sample = `search old.test
nameserver 127.0.0.53
nameserver 192.0.2.1 # the router
nameserver 192.0.2.1
nameserver fe80::1%eth0
nameserver fe80::2%{$HOME}
search LAN.test. . {$HOME} corp.test # not.this
options edns0 {$HOME} ndots:2
`

func TestParse(t *testing.T) {
	const want = "nameserver 192.0.2.1\nnameserver fe80::1%eth0\nsearch lan.test corp.test\noptions edns0 ndots:2"
	file := resolvconf.Parse(sample)
	if got := file.WithoutStubs().String(); got != want || !file.HasStub() || file.Servers[0] != "127.0.0.53" {
		t.Errorf("got:\n%s", file)
	}
	if got := resolvconf.Parse("search old.test\ndomain lan.test").String(); got != "search lan.test" {
		t.Errorf("a domain line gives %q", got)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(sample)
	f.Fuzz(func(t *testing.T, text string) {
		file := resolvconf.Parse(text)
		if again := resolvconf.Parse(file.String()); !reflect.DeepEqual(file, again) || strings.ContainsAny(file.String(), `{}"$`) {
			t.Errorf("%q reads back as %q", file, again)
		}
	})
}

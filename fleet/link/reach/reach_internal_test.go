package reach

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
)

func TestSplit(t *testing.T) {
	for path, want := range map[string][2]string{
		"/sites/store-1/k8s":                    {"store-1", "/"},
		"/sites/store-1/k8s/":                   {"store-1", "/"},
		"/sites/store-1/k8s/api/v1/pods":        {"store-1", "/api/v1/pods"},
		"/sites/store-1/k8s/sites/store-2/k8s/": {"store-1", "/sites/store-2/k8s/"},
		"/sites/store-1/k8sx/api":               {},
		"/sites/store-1":                        {},
		"/sites/Store/k8s/api":                  {},
		"/sites/a b/k8s/api":                    {},
		"/sites//k8s/api":                       {},
		"/sites/../k8s/api":                     {},
		"/sites/":                               {},
	} {
		site, rest, ok := split(path)
		if ok != (want[0] != "") || site != want[0] || rest != want[1] {
			t.Errorf("%s: %q %q %t", path, site, rest, ok)
		}
	}
	u, err := url.Parse("https://hub/sites/store-1/k8s/api/v1/a%2Fb?x=%20")
	if err != nil {
		t.Fatal(err)
	}
	reroute(u, "/sites/store-1/k8s", wire.PathReach)
	if got := u.RequestURI(); got != "/v1/reach/k8s/api/v1/a%2Fb?x=%20" {
		t.Error(got)
	}
}

// Whatever the spelling, nothing passes by which somebody else could be named.
func TestStrip(t *testing.T) {
	h := http.Header{
		"impersonate-user": {"a"}, "Impersonate-Extra-X": {"a"}, "X-REMOTE-USER": {"a"}, "Atoll-Reach-Role": {"admin"}, "Authorization": {"a"}, "Cookie": {"a"},
		"X-Forwarded-For": {"a"}, "Accept": {"b"}, "Sec-Websocket-Protocol": {"v5.channel.k8s.io"}, "Content-Type": {"c"},
	}
	strip(h)
	if len(h) != 3 || h.Get("Accept") != "b" || h.Get("Content-Type") != "c" || h.Get("Sec-Websocket-Protocol") == "" {
		t.Errorf("%v", h)
	}
}

func TestCaller(t *testing.T) {
	for _, row := range []struct {
		name       string
		user, role string
		most       access.Role
		wantName   string
		wantRole   access.Role
	}{
		{"as it is", "ann", "operator", access.Admin, "ann", access.Operator},
		{"no more than the site gives", "ann", "admin", access.Viewer, "ann", access.Viewer},
		{"a name of the system", "system:admin", "admin", access.Admin, "hub:system:admin", access.Admin},
		{"a name that needs writing", "j%C3%B8rn%40shop", "viewer", access.Admin, "jørn@shop", access.Viewer},
		{"nobody", "", "viewer", access.Admin, "", access.None},
		{"two lines", "a%0Ab", "viewer", access.Admin, "", access.None},
		{"no role", "ann", "", access.Admin, "", access.None},
		{"a role that does not exist", "ann", "king", access.Admin, "", access.None},
		{"the role of nobody", "ann", "none", access.Admin, "", access.None},
		{"the site is closed", "ann", "admin", access.None, "", access.None},
	} {
		r := &http.Request{Header: http.Header{wire.HeaderReachUser: {row.user}, wire.HeaderReachRole: {row.role}}}
		who, err := caller(r, row.most)
		name, role := who.name, who.role
		if name != row.wantName || role != row.wantRole || (err == nil) != (row.wantName != "") {
			t.Errorf("%s: %q %s %v", row.name, name, role, err)
		}
	}
}

func TestLimits(t *testing.T) {
	s := newSessions()
	var open []*session
	enter := func(user, site string) error {
		x := &session{user: user, site: site, still: func() bool { return user != "gone" }, cancel: func(error) {}}
		err := s.enter(x)
		if err == nil {
			open = append(open, x)
		}
		return err
	}
	for i := range perSite {
		if err := enter([]string{"a", "b"}[i%2], "one"); err != nil {
			t.Fatalf("%d: %v", i, err)
		}
	}
	if err := enter("c", "one"); !errors.Is(err, errBusy) {
		t.Errorf("more at one site: %v", err)
	}
	if err := enter("c", "two"); err != nil {
		t.Errorf("another site: %v", err)
	}
	for range perUser - perSite/2 {
		if err := enter("a", string(rune('k'+len(open)%10))); err != nil {
			t.Fatal(err)
		}
	}
	if err := enter("a", "z"); !errors.Is(err, errBusy) {
		t.Errorf("more of one user: %v", err)
	}
	ended := errors.New("not ended")
	x := &session{user: "gone", site: "three", still: func() bool { return false }, cancel: func(err error) { ended = err }}
	if err := s.enter(x); err != nil {
		t.Fatal(err)
	}
	if s.recheck(); !errors.Is(ended, errRevoked) {
		t.Errorf("without a right: %v", ended)
	}
	for _, x := range append(open, x) {
		s.leave(x)
	}
	if len(s.open)+len(s.users)+len(s.sites) > 0 {
		t.Errorf("left behind: %v %v %v", s.open, s.users, s.sites)
	}
	if s.drain(); !errors.Is(enter("a", "one"), errDrained) {
		t.Error("a hub that stops takes somebody in")
	}
	var r reads
	now := time.Now()
	if !r.first("a", "x", now) || r.first("a", "x", now.Add(time.Minute)) || !r.first("b", "x", now) || !r.first("a", "x", now.Add(11*time.Minute)) {
		t.Error("reads are told too often or not at all")
	}
}

func TestTeamsAtASite(t *testing.T) {
	for _, row := range []struct {
		role, teams string
		most        access.Role
		want        string
	}{
		{"none", "loyalty=operator,signs=viewer", access.Admin, "atoll:team:loyalty:operator atoll:team:signs:viewer"},
		{"none", "loyalty=operator", access.Viewer, "atoll:team:loyalty:viewer"},
		{"viewer", "loyalty=admin", access.Admin, "atoll:reach atoll:reach:viewer atoll:team:loyalty:operator"},
		{"none", "loyalty=operator", access.None, "refused"},
		{"none", "loyalty,=viewer,a:b=viewer", access.Admin, "refused"},
	} {
		r := &http.Request{Header: http.Header{wire.HeaderReachUser: {"atoll:team:signs"}, wire.HeaderReachRole: {row.role}, headerTeams: {row.teams}}}
		got, header := "refused", http.Header{}
		if who, err := caller(r, row.most); err == nil {
			actAs(header, who, "", "")
			if got = strings.Join(header["Impersonate-Group"], " "); who.name != "hub:atoll:team:signs" {
				t.Errorf("a user of the hub becomes %s", who.name)
			}
		}
		if got != row.want {
			t.Errorf("%v: %s", row, got)
		}
	}
}

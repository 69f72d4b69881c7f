package timesync_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/pkg/host/timesync"
)

// The sources are only listed here, never asked.
func TestUpstreamSources(t *testing.T) {
	asked := timesync.Status{At: time.Now()}
	answered := timesync.Status{At: time.Now(), Verdict: timesync.Verdict{Agree: []string{"ntp gw"}}}
	for _, row := range []struct {
		name       string
		node, site []string
		kept       bool
		last       timesync.Status
		want       string
	}{
		{name: "by default the host's and the gateway, each once", want: "ntp host, ntp gw"},
		{name: "the hub when none of them has answered", last: asked, want: "ntp host, ntp gw, the hub"},
		{name: "not the hub when one has", last: answered, want: "ntp host, ntp gw"},
		{name: "the host's time service polls its own servers", kept: true, last: asked, want: "ntp gw"},
		{name: "the site's replace the defaults", site: []string{"site"}, want: "ntp site"},
		{name: "the node's win", node: []string{"node"}, site: []string{"site"}, want: "ntp node"},
		{name: "none", site: []string{"None"}, last: asked},
	} {
		u := &timesync.Upstream{
			Node: row.node, Site: func() []string { return row.site }, Host: func() []string { return []string{"host", "host"} },
			Gateway: func() (string, bool) { return "gw", true }, Synchronised: func() bool { return row.kept },
		}
		u.UseHub(func(context.Context) (time.Time, error) { return time.Now(), nil })
		var names []string
		for _, s := range u.Sources(row.last) {
			names = append(names, s.Name())
		}
		if got := strings.Join(names, ", "); got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}

func TestTheHubSetsAClockIn1970(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, requests := &machine{off: -30 * year}, 0
		u := &timesync.Upstream{
			Site: func() []string { return nil }, Host: func() []string { return nil },
			Gateway: func() (string, bool) { return "", false }, Synchronised: m.isKept,
		}
		u.UseHub(func(context.Context) (time.Time, error) { requests++; return time.Now().Add(30 * year), nil })
		var w *timesync.Watcher
		w = timesync.New(timesync.Config{
			Sources: func() []timesync.Source { return u.Sources(w.Status()) }, Now: m.now, Set: m.set, Synchronised: m.isKept,
		}, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithTimeout(t.Context(), 6*sec)
		defer cancel()
		if err := w.Run(ctx, func() {}); err != nil || m.sets != 1 || m.off != 0 || requests != 1 {
			t.Errorf("set %d times after %d requests, off by %s: %v", m.sets, requests, m.off, err)
		}
	})
}

// scripted records when it is asked.
type scripted struct {
	err   error
	asked []time.Time
}

func (*scripted) Name() string { return "ntp scripted" }

func (s *scripted) Ask(context.Context) (timesync.Sample, error) {
	s.asked = append(s.asked, time.Now())
	return timesync.Sample{NTP: true}, s.err
}

func TestPollIntervals(t *testing.T) {
	for _, row := range []struct {
		name string
		err  error
		want []int // seconds between the first requests of a caller that asks every second
	}{
		{"an answering server", nil, []int{64, 64, 64}},
		{"a silent server", errors.New("timeout"), []int{16, 32, 64, 128, 256, 512, 1024, 1024}},
		{"RATE", timesync.KissError{Code: "RATE"}, []int{1200, 2400, 4800}},
		{"another kiss", timesync.KissError{Code: "INIT"}, []int{16, 32}},
		{"DENY", timesync.KissError{Code: "DENY"}, nil},
		{"RSTR", timesync.KissError{Code: "RSTR"}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			var poller timesync.Poller
			server := &scripted{err: row.err}
			for range 3 * 3600 {
				if _, err := poller.Limit(server, 64*sec).Ask(t.Context()); !errors.Is(err, row.err) {
					t.Fatalf("%s: %v", row.name, err)
				}
				time.Sleep(sec)
			}
			var got []int
			for i := 1; i < len(server.asked) && (i <= len(row.want) || row.want == nil); i++ {
				got = append(got, int(server.asked[i].Sub(server.asked[i-1])/sec))
			}
			if !slices.Equal(got, row.want) {
				t.Errorf("%s: %v, want %v", row.name, got, row.want)
			}
		})
	}
}

func TestKissOfDeathOnTheWire(t *testing.T) {
	for _, genuine := range []bool{true, false} {
		conn, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		go func() {
			query, kiss := make([]byte, 48), make([]byte, 48)
			if _, from, err := conn.ReadFrom(query); err == nil {
				kiss[0] = 3<<6 | 4<<3 | 4 // unsynchronised, version 4, server; stratum and timestamps are 0
				if copy(kiss[12:], "DENY"); genuine {
					copy(kiss[24:32], query[40:])
				}
				_, _ = conn.WriteTo(kiss, from)
			}
		}()
		u := &timesync.Upstream{Node: []string{conn.LocalAddr().String()}}
		_, err = u.Sources(timesync.Status{})[0].Ask(t.Context())
		if problems := u.Problems(); err == nil || (len(problems) == 1) != genuine {
			t.Errorf("with the request's timestamp %v: %v, problems %v", genuine, err, problems)
		}
	}
}

func TestHostServers(t *testing.T) {
	for _, row := range []struct {
		files map[string]string
		want  string
	}{
		{nil, ""},
		{map[string]string{
			"etc/chrony/chrony.conf":       "# pool off.example\npool vendor.example iburst\nserver 192.0.2.9 port 1123\nserver localhost\n",
			"run/chrony-dhcp/eth0.sources": "server 192.0.2.1 iburst",
		}, "192.0.2.1 vendor.example 192.0.2.9:1123"},
		{map[string]string{
			"etc/systemd/timesyncd.conf":          "[Time]\nNTP=old.example\n#FallbackNTP=off.example\n",
			"etc/systemd/timesyncd.conf.d/a.conf": "NTP=\nNTP=a.example b.example\nFallbackNTP=c.example",
		}, "a.example b.example c.example"},
		{map[string]string{"etc/ntp.conf": "server 127.127.1.0\nserver -4 a\nserver b\nserver c\nserver d\nserver e\n"}, "a b c d"},
		{map[string]string{
			"var/lib/dhcp/dhclient.eth0.leases": "lease {\n option ntp-servers 192.0.2.1;\n}\nlease {\n option ntp-servers 192.0.2.2,192.0.2.3;\n}\n",
			"run/systemd/netif/leases/2":        "NTP=192.0.2.4\n",
			"run/NetworkManager/devices/2":      "[dhcp4]\ndhcp4.ntp_servers=192.0.2.5\n",
		}, "192.0.2.4 192.0.2.5 192.0.2.2 192.0.2.3"},
	} {
		root := fstest.MapFS{}
		for name, text := range row.files {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := strings.Join(timesync.HostServers(root), " "); got != row.want {
			t.Errorf("%v: %q, want %q", row.files, got, row.want)
		}
	}
}

func FuzzHostServers(f *testing.F) {
	f.Add([]byte("server a port 1\nNTP=b c\noption ntp-servers d;"))
	f.Fuzz(func(t *testing.T, data []byte) {
		file := &fstest.MapFile{Data: data}
		root := fstest.MapFS{"etc/ntp.conf": file, "etc/systemd/timesyncd.conf": file, "var/lib/dhcp/dhclient.leases": file}
		if servers := timesync.HostServers(root); len(servers) > 4 || slices.Contains(servers, "") {
			t.Errorf("%q", servers)
		}
	})
}

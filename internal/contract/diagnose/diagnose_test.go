package diagnose_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	d "github.com/atollhq/atoll/internal/contract/diagnose"
)

func healthy() d.Facts {
	return d.Facts{
		Disk:       d.DiskFacts{Dir: "/data", FreeBytes: 20 << 30, TotalBytes: 32 << 30, FreeInodes: 900, Inodes: 1000},
		Clock:      d.ClockFacts{Now: time.Unix(2e9, 0), Built: time.Unix(1.9e9, 0), Samples: []d.ClockSample{{Name: "the hub", Source: d.FromHub}}},
		Uplink:     d.UplinkFacts{Measured: true, Router: "10.0.0.1", Hub: "hub.example", HTTPStatus: 200},
		DNS:        d.DNSFacts{Cluster: d.Lookup{Server: "10.43.0.10"}, Upstreams: []d.Lookup{{Server: "10.0.0.1", Name: "hub.example"}}},
		PodNetwork: d.PodNetworkFacts{Address: "10.42.0.1"},
		Peers:      d.PeerFacts{Listed: true, Peers: []d.Peer{{Name: "n2", Address: "10.0.0.12", LAN: d.Answers, Pods: d.Answers, Ready: true}}},
		Status:     d.StatusFacts{Asked: true},
	}
}

func summary(f d.Facts) string {
	return d.Report{Nodes: []d.Node{{Name: "n1", Checks: d.Assess(f)}}}.Summary()
}

func TestAssess(t *testing.T) {
	const unsure, warned = "NO FAULT FOUND, but see below (not checked: 1)", "NO FAULT FOUND, but see below (warning: 1)"
	peers := func(offsets ...time.Duration) (out []d.ClockSample) {
		for _, offset := range offsets {
			out = append(out, d.ClockSample{Name: "node n2", Source: d.FromPeer, Offset: offset})
		}
		return out
	}
	for _, row := range []struct {
		name           string
		change         func(*d.Facts)
		headline, text string
	}{
		{"healthy", func(*d.Facts) {}, "OK: every check passed", ""},
		{"disk failed", func(f *d.Facts) { f.Disk.Failed = true }, "BROKEN: disk", "refuses writes"},
		{"disk hangs", func(f *d.Facts) { f.Disk = d.DiskFacts{Stalled: true} }, "BROKEN: disk", "hangs"},
		{"disk full", func(f *d.Facts) { f.Disk.FreeBytes = 1 << 30 }, "BROKEN: disk", "is full"},
		{"disk filling", func(f *d.Facts) { f.Disk.FreeBytes = 3 << 30 }, warned, "below 5 %"},
		{"no inodes", func(f *d.Facts) { f.Disk.FreeInodes = 1 }, "BROKEN: disk", "inodes"},
		{"btrfs counts no inodes", func(f *d.Facts) { f.Disk.FreeInodes, f.Disk.Inodes = 0, 0 }, "OK: every check passed", ""},
		{"clock in 1970", func(f *d.Facts) { f.Clock.Now, f.Clock.Samples = time.Unix(9, 0), nil }, "BROKEN: clock", "1970"},
		{"clock behind", func(f *d.Facts) { f.Clock.Samples[0].Offset = time.Hour }, "BROKEN: clock", "1h0m0s behind the hub"},
		{"the whole site is off", func(f *d.Facts) { f.Clock.Samples = append(peers(0, 0), d.ClockSample{Offset: -time.Hour}) }, "BROKEN: clock", "ahead"},
		{"another node is off", func(f *d.Facts) { f.Clock.Samples = peers(time.Hour, 0) }, "OK: every check passed", "no source outside"},
		{"two clocks differ", func(f *d.Facts) { f.Clock.Samples = peers(time.Hour) }, "BROKEN: clock", "no third clock"},
		{"nobody knows the time", func(f *d.Facts) { f.Clock.Samples = nil }, unsure, ""},
		{"no route", func(f *d.Facts) { f.Uplink.HTTPStatus, f.Uplink.Router = 0, "" }, "BROKEN: uplink", "no default route"},
		{"router dead", func(f *d.Facts) { f.Uplink.HTTPStatus, f.Uplink.RouterDead = 0, true }, "BROKEN: uplink", "router's power"},
		{"proxy dead", func(f *d.Facts) { f.Uplink.HTTPStatus, f.Uplink.ProxyError = 0, true }, "BROKEN: uplink", "the proxy"},
		{"hub dead", func(f *d.Facts) { f.Uplink.HTTPStatus = 502 }, "BROKEN: uplink", "the uplink works"},
		{"no session", func(f *d.Facts) { f.Uplink.Disconnected = true }, "BROKEN: uplink", "no session"},
		{"no hub", func(f *d.Facts) { f.Uplink.HTTPStatus, f.Uplink.Hub = 0, "" }, unsure, "no --hub"},
		{"DNS is the cause, not the uplink", func(f *d.Facts) {
			f.Uplink.HTTPStatus, f.Uplink.Unresolved, f.DNS.Upstreams[0].Error = 0, true, "no answer"
		}, "BROKEN: DNS", "no DNS server works"},
		{"unknown name", func(f *d.Facts) { f.DNS.Upstreams[0].NotFound = true }, "BROKEN: DNS", "does not know hub.example"},
		{"cluster DNS", func(f *d.Facts) { f.DNS.Cluster.Error = "no answer" }, "BROKEN: DNS", "cluster DNS at 10.43.0.10"},
		{"one of two servers", func(f *d.Facts) { f.DNS.Upstreams = append(f.DNS.Upstreams, d.Lookup{Error: "x"}) }, warned, "slow"},
		{"firewall", func(f *d.Facts) { f.Peers.Peers[0].Pods = d.Silent }, "BROKEN: pod network", "n2 (10.0.0.12) answers on the LAN"},
		{"firewall that forwards nothing", func(f *d.Facts) { f.Peers.Peers[0].Forwarded = d.Silent }, "BROKEN: pod network", "its pods do not"},
		{"the cluster DNS needs the pod network", func(f *d.Facts) {
			f.Peers.Peers[0].Pods, f.DNS.Cluster.Error = d.Silent, "no answer"
		}, "BROKEN: pod network, DNS", ""},
		{"no forwarding", func(f *d.Facts) { f.PodNetwork.NoForwarding = true }, "BROKEN: pod network", "ip_forward=1"},
		{"not set up yet", func(f *d.Facts) { f.PodNetwork.NoForwarding, f.PodNetwork.AtollStopped = true, true }, unsure, "does not run"},
		{"a dead node is not the pod network", func(f *d.Facts) { f.Peers.Peers[0].LAN, f.Peers.Peers[0].Pods = d.Silent, d.Silent }, "BROKEN: nodes", "n2"},
		{"causes come first", func(f *d.Facts) {
			f.Disk.Failed, f.Status.Problems = true, []d.Problem{{Failing: true, Text: "not running"}}
		}, "BROKEN: disk, atoll", ""},
	} {
		f := healthy()
		row.change(&f)
		if got := summary(f); !strings.HasPrefix(got, row.headline+"\n") || !strings.Contains(got, row.text) {
			t.Errorf("%s: want %q with %q:\n%s", row.name, row.headline, row.text, got)
		}
		for _, c := range d.Assess(f) {
			if c.Result == d.Broken && c.Remedy == "" {
				t.Errorf("%s: no remedy for %q", row.name, c.Detail)
			}
		}
	}
}

func TestNothingMeasuredIsNotHealthy(t *testing.T) {
	for _, c := range d.Assess(d.Facts{}) {
		if c.Result != d.Unknown {
			t.Errorf("%+v", c)
		}
	}
}

func TestSummaryHasNoControlCharacters(t *testing.T) {
	r := d.Report{Nodes: []d.Node{d.Unanswered("n\x1b[2J", errors.New("a\rb"))}}
	if got := r.Summary(); strings.ContainsAny(got, "\x1b\r") || !strings.HasPrefix(got, "NO FAULT FOUND, but") {
		t.Errorf("%q", got)
	}
}

func archiveOf(node string, paths ...string) d.Archive {
	a := d.Archive{Report: d.Report{Nodes: []d.Node{{Name: node, Checks: d.Assess(healthy())}}}}
	for _, path := range paths {
		a.Files = append(a.Files, d.File{Path: path, Data: []byte("text")})
	}
	return a
}

func encoded(t testing.TB, a d.Archive) []byte {
	var out bytes.Buffer
	checktest.NoError(t, a.Write(&out))
	return out.Bytes()
}

func TestRead(t *testing.T) {
	want := archiveOf("n1", "nodes/n1/pods/"+strings.Repeat("long", 70)+"/0.log")
	data := encoded(t, want)
	if got, err := d.Read(bytes.NewReader(data), 1<<20); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
	large := archiveOf("n1")
	large.Files = []d.File{{Path: "a", Data: make([]byte, 6<<20)}}
	var link bytes.Buffer
	compressed := gzip.NewWriter(&link)
	files := tar.NewWriter(compressed)
	checktest.NoError(t, errors.Join(files.WriteHeader(&tar.Header{Name: "a", Typeflag: tar.TypeSymlink, Linkname: "b"}), files.Close(), compressed.Close()))
	newer := archiveOf("n1")
	newer.Files = []d.File{{Path: "report.json", Data: []byte(`{"format":2}`)}}
	for message, data := range map[string][]byte{
		"unexpected EOF":      data[:len(data)-4],
		"larger than 5 MiB":   encoded(t, large),
		`"../a" is not`:       encoded(t, archiveOf("n1", "../a")),
		`"a" is not`:          link.Bytes(),
		"has no report":       encoded(t, d.Archive{}),
		"by a newer version ": encoded(t, newer),
	} {
		if _, err := d.Read(bytes.NewReader(data), 1<<20); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("got %v, want %s", err, message)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(encoded(f, archiveOf("n1", "nodes/n1/a")))
	f.Fuzz(func(t *testing.T, data []byte) {
		if a, err := d.Read(bytes.NewReader(data), 1<<10); err == nil {
			encoded(t, a)
		}
	})
}

func TestANodeSpeaksOnlyForItself(t *testing.T) {
	site := archiveOf("n1")
	site.Merge("n2", archiveOf("n2", "nodes/n2/a", "nodes/n1/a", "cluster/pods.txt"))
	site.Merge("n3", archiveOf("n1", "nodes/n3/a"))
	if len(site.Files) != 1 || site.Files[0].Path != "nodes/n2/a" || site.Report.Count(d.Unknown) != 1 {
		t.Errorf("%+v", site)
	}
}

func TestDeliver(t *testing.T) {
	var out, errOut strings.Builder
	file := filepath.Join(t.TempDir(), "a.tar.gz")
	if err := archiveOf("n1").Deliver(filepath.Join(file, "missing"), &out, &errOut); err == nil || !strings.HasPrefix(out.String(), "OK") {
		t.Errorf("the summary must come although the file cannot be written: %v, %q", err, out.String())
	}
	checktest.NoError(t, archiveOf("n1").Deliver(file, &out, &errOut))
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}

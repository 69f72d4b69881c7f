package fleet_test

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/lab"
)

// diagnoseThrough is the short check of the support archive and the status page, on a site with running apps.
func diagnoseThrough(t *testing.T, site *lab.Site, operator, viewer *person) {
	file := filepath.Join(t.TempDir(), "site.tar.gz")
	if _, errs, err := viewer.try("", "fleet", "site", "diagnose", "store-1", "--to", file); err == nil || !strings.Contains(errs, "needs the role operator") {
		t.Errorf("a viewer: %v %s", err, errs)
	}
	out, errs, _ := operator.try("", "fleet", "site", "diagnose", "store-1", "--to", file) // a busy machine may count as broken
	if !regexp.MustCompile(`pod network +ok`).MatchString(out) {
		t.Fatalf("an operator:\n%s%s", out, errs)
	}
	data, err := os.ReadFile(file)
	noError(t, err)
	wantIn(t, unpack(t, string(data)), "summary.txt", out, "cluster/pods.txt", "Running", "nodes/n1/settings.txt", "hub-token: [redacted]")
	awaitAudit(t, operator.h, `"user":"`+operator.name+`".*"path":"/atoll/v1/diagnosis","status":200`)
	awaitAudit(t, operator.h, `"user":"`+viewer.name+`".*"path":"/atoll/v1/diagnosis","status":403`)
	awaitPage(t, site, site.Node(1), "Can we trade? Yes", "n1 Working")
}

func awaitAudit(t *testing.T, h *hubProcess, pattern string) {
	t.Helper()
	eventually(t, time.Minute, "the hub's audit log having "+pattern, func() error {
		data, err := os.ReadFile(filepath.Join(h.dir, "audit-fleet.log"))
		if err == nil && !regexp.MustCompile(pattern).Match(data) {
			err = errors.New("no such line")
		}
		return err
	})
}

// unpack returns the files of an archive. Pod logs are joined under the name "pods of NODE".
func unpack(t *testing.T, archive string) map[string]string {
	t.Helper()
	plain, err := gzip.NewReader(strings.NewReader(archive))
	noError(t, err)
	files := map[string]string{}
	for r := tar.NewReader(plain); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		noError(t, err)
		if len(files) == 0 && header.Name != "summary.txt" {
			t.Errorf("the archive starts with %s", header.Name)
		}
		data, err := io.ReadAll(r)
		noError(t, err)
		if node, _, ok := strings.Cut(strings.TrimPrefix(header.Name, "nodes/"), "/pods/"); ok {
			header.Name = "pods of " + node
		}
		files[header.Name] += string(data)
	}
}

// wantIn takes pairs of a file's name and a text in that file.
func wantIn(t *testing.T, files map[string]string, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(files[pairs[i]], pairs[i+1]) {
			t.Errorf("%s lacks %q:\n%s", pairs[i], pairs[i+1], tail(files[pairs[i]], 20))
		}
	}
}

// readPage fetches a node's status page from the router's place on the LAN.
func readPage(site *lab.Site, n *lab.Node) (string, error) {
	pid, err := site.RouterPID()
	if err != nil {
		return "", err
	}
	client := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			return dialIn(fmt.Sprintf("/proc/%d/ns/net", pid), address)
		},
	}}
	response, err := client.Get("http://" + netip.AddrPortFrom(n.Address(), 6443).String())
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	html, err := io.ReadAll(response.Body)
	return string(html), err
}

// awaitPage waits until the page's text has all the phrases, and keeps the page in out/status-page.
func awaitPage(t *testing.T, site *lab.Site, n *lab.Node, phrases ...string) {
	t.Helper()
	began := time.Now()
	eventually(t, time.Minute, fmt.Sprintf("the page of %s saying %q", n.Hostname(), phrases), func() error {
		html, err := readPage(site, n)
		if err != nil {
			return err
		}
		text := strings.Join(strings.Fields(regexp.MustCompile(`(?s)<style>.*</style>|<[^>]*>`).ReplaceAllString(html, " ")), " ")
		if !mentions(text, phrases...) {
			return fmt.Errorf("it says: %s", text)
		}
		t.Logf("after %s: %s", time.Since(began).Round(time.Second), text)
		dir := filepath.Join("..", "..", "out", "status-page")
		return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, filepath.Base(t.Name())+".html"), []byte(html), 0o644))
	})
}

// resolverBesideHub answers every DNS query with an empty success, except while the result is set.
func resolverBesideHub(t *testing.T, l *lab.Lab) (mute *atomic.Bool) {
	t.Helper()
	address, err := l.World()
	noError(t, err)
	pid, err := l.WorldPID()
	noError(t, err)
	conn, err := netnstest.Open(netnstest.Of(pid), net.ListenPacket, "udp", net.JoinHostPort(address.String(), "53"))
	noError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	mute = new(atomic.Bool)
	go func() {
		for packet := make([]byte, 1500); ; {
			size, from, err := conn.ReadFrom(packet)
			if err != nil {
				return
			}
			packet[2] |= 0x80 // the query becomes its own response
			if !mute.Load() {
				_, _ = conn.WriteTo(packet[:size], from)
			}
		}
	}()
	for _, n := range l.Site(1).Nodes() {
		noError(t, n.WriteFile("/etc/resolv.conf", []byte("nameserver "+address.String()+"\n"), 0o644))
	}
	return mute
}

package fleet_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// behindNginx runs nginx with the manual's configuration, in which old is replaced, and returns the hub as seen there.
func behindNginx(h *hubProcess, old, replacement string) *hubProcess {
	t, front := h.t, *h
	t.Helper()
	front.address = porttest.Reserve(t).String()
	page, err := os.ReadFile("../../docs/install/hub.md")
	noError(t, err)
	_, server, _ := strings.Cut(string(page), "```nginx\n")
	if server, _, _ = strings.Cut(server, "```"); !strings.Contains(server, old) {
		t.Fatalf("the manual's configuration lacks %q", old)
	}
	dir, pair := t.TempDir(), pki.PathsIn(h.dir).APIServer
	server = strings.NewReplacer(old, replacement, "listen 443", "listen "+front.address, "127.0.0.1:8443", h.address,
		"/etc/nginx/hub.crt", pair, "/etc/nginx/hub.key", pair).Replace(server)
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		server += module + "_temp_path " + module + ";\n"
	}
	config := "daemon off; master_process off; pid pid; events {}\nhttp { access_log off;\n" + server + "}\n"
	startPeer(t, dir, nil, filepath.Join(os.Getenv("ATOLL_NGINX"), "usr/sbin/nginx"), "-p", dir, "-e", "stderr", "-c", write(t, config))
	eventually(t, time.Minute, "nginx", func() error {
		conn, err := net.Dial("tcp", front.address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return &front
}

func TestBehindNginx(t *testing.T) {
	tier.Soak(t, 5*time.Minute, tier.Balancers)
	if os.Getenv("ATOLL_NGINX") == "" {
		t.Skip("needs ATOLL_NGINX, a directory with Debian's package unpacked; `scripts/soak balancer` makes one")
	}
	t.Parallel()
	h := startLoopbackHub(t)
	roots, rootsErr := os.ReadFile(h.caFile())
	id, idErr := enrol.NewIdentity(h.url())
	noError(t, errors.Join(rootsErr, idErr))
	for _, directive := range []string{" ssl_protocols", " proxy_ssl_protocols"} {
		front := behindNginx(h, directive+" TLSv1.3", directive+" TLSv1.2")
		client := enrol.Client{URL: front.url(), Roots: roots, Proxy: func(*http.Request) (*url.URL, error) { return nil, nil }}
		_, err := client.Enrol(t.Context(), id, enrol.Request{Site: "old-tls", Node: "n1"})
		if !strings.Contains(remedy.Of(err), directive+" TLSv1.3") {
			t.Errorf("with%s TLSv1.2: %v; try: %s", directive, err, remedy.Of(err))
		}
	}
	await := func(s *scriptedSite, what string, ok func(channel.Status) bool) (status channel.Status) {
		t.Helper()
		eventually(t, 5*time.Minute, what, func() error {
			if status = s.client.Transport.(*channel.Client).Status(); !ok(status) {
				return fmt.Errorf("the channel is %+v", status)
			}
			return nil
		})
		return status
	}
	plain := newScriptedSite(behindNginx(h, "proxy_set_header Upgrade $http_upgrade;", ""), "no-websockets", "a=b")
	await(plain, "a remedy", func(s channel.Status) bool { return strings.Contains(s.Remedy, "WebSockets") })

	front := behindNginx(h, "proxy_read_timeout 15m;", "") // the default is 60 s
	var large strings.Builder
	for large.Len() < 3<<20 { // above nginx's default limit, and sent in chunks
		large.WriteString(rand.Text())
	}
	w := newWorktree(front, "ann")
	w.commit("first", map[string]string{"fleet.yaml": "fleet: 1\n", "README.md": large.String()})
	w.push()
	site, began := newScriptedSite(front, "store-1", "a=b"), time.Now()
	site.report(wire.Report{Nodes: threeNodes("")})
	await(site, "a shorter interval", func(s channel.Status) bool { return s.Keepalive < time.Minute })
	steady := await(site, "a lasting connection", func(s channel.Status) bool { return s.Online && time.Since(s.Since) > 150*time.Second })
	t.Logf("connected for good after %s, with a ping every %s", steady.Since.Sub(began), steady.Keepalive)
}

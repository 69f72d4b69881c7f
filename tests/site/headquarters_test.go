package site_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/net/dns/dnsmessage"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/lab"
)

const proxyPassword = "proxy-pass-4711"

// headquarters is the far end of the uplink: Debian's registry with a private CA and a password, and tinyproxy, which
// is the only way to that registry.
type headquarters struct {
	pid           int // of a process in its network
	address       netip.Addr
	dir           string
	ca            string // PEM
	registry      string // host and port
	proxy         string
	password      string // of the registry
	registryAdmin *http.Client
}

func newHeadquarters(t *testing.T, l *lab.Lab, password string) *headquarters {
	t.Helper()
	h := &headquarters{dir: t.TempDir()}
	var err error
	h.pid, err = l.WorldPID()
	must(t, err)
	h.address, err = l.World()
	must(t, err)
	h.registry, h.proxy = h.address.String()+":5000", h.address.String()+":3128"
	// Unpacked and not installed, since the packages would start services on this machine.
	h.shell(t, `apt-get download docker-registry tinyproxy-bin && for deb in *.deb; do dpkg -x "$deb" .; done
		new() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 "$@"; }
		new -subj /CN=headquarters -keyout ca.key -out ca.crt
		new -subj /CN=registry -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
			-addext subjectAltName=IP:`+h.address.String()+` -keyout tls.key -out tls.crt`)
	h.ca = h.read(t, "ca.crt")
	h.setPassword(t, password)
	h.write(t, "registry.yaml", `version: 0.1
storage: {filesystem: {rootdirectory: images}}
http: {addr: "`+h.registry+`", tls: {certificate: tls.crt, key: tls.key}}
auth: {htpasswd: {realm: shops, path: htpasswd}}
`)
	h.write(t, "proxy.conf", "Port 3128\nListen "+h.address.String()+"\nConnectPort 5000\nBasicAuth shop "+proxyPassword+
		"\nLogLevel Connect\nLogFile \""+filepath.Join(h.dir, "proxy.log")+"\"\n")
	h.serve(t, "usr/bin/docker-registry", "serve", "registry.yaml")
	h.serve(t, "usr/bin/tinyproxy", "-d", "-c", "proxy.conf")

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(h.ca))
	h.registryAdmin = &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true,
		DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			return netnstest.Open(netnstest.Of(h.pid), net.Dial, network, address)
		},
	}}
	eventually(t, 30*time.Second, "the registry", func(ctx context.Context) error {
		_, err := h.request(ctx, http.MethodGet, "https://"+h.registry+"/v2/", "", nil)
		return err
	})
	router, err := l.Site(1).RouterPID()
	must(t, err)
	firewall := inNetworkOf(t, router, "nft", "-f", "-")
	firewall.Stdin = strings.NewReader("table ip firewall { chain out { type filter hook forward priority 0; tcp dport 5000 reject; }; }\n")
	must(t, firewall.Run())
	return h
}

func (h *headquarters) shell(t *testing.T, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = h.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func (h *headquarters) serve(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := inNetworkOf(t, h.pid, append([]string{filepath.Join(h.dir, program)}, args...)...)
	cmd.Dir, cmd.SysProcAttr = h.dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	ended := make(chan error, 1)
	go func() {
		// The death signal comes when the parent thread ends, and inNamespace ends threads.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		ended <- cmd.Run()
	}()
	t.Cleanup(func() { // it is killed as the test ends
		if err := <-ended; t.Failed() {
			t.Logf("%s: %v\n%s", program, err, clipped(output.String(), 2000))
		}
	})
}

func (h *headquarters) read(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(h.dir, name))
	must(t, err)
	return string(data)
}

func (h *headquarters) write(t *testing.T, name, text string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(h.dir, name), []byte(text), 0o600))
}

// setPassword makes the registry refuse the previous one.
func (h *headquarters) setPassword(t *testing.T, password string) {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	must(t, err)
	h.password = password
	h.write(t, "htpasswd", "shop:"+string(hash)+"\n")
}

func (h *headquarters) request(ctx context.Context, method, url, mediaType string, body []byte) (http.Header, error) {
	r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.SetBasicAuth("shop", h.password)
	r.Header.Set("Content-Type", mediaType)
	response, err := h.registryAdmin.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode >= 300 {
		return nil, fmt.Errorf("%s %s: %s: %s", method, url, response.Status, text)
	}
	return response.Header, nil
}

// push uploads an OCI archive as repository:1.
func (h *headquarters) push(t *testing.T, archive, repository string) {
	t.Helper()
	data, err := os.ReadFile(archive)
	must(t, err)
	base := "https://" + h.registry + "/v2/" + repository
	var index struct {
		Manifests []struct{ MediaType, Digest string }
	}
	blobs := map[string][]byte{}
	for files := tar.NewReader(bytes.NewReader(data)); ; {
		file, err := files.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		content, err := io.ReadAll(files)
		must(t, err)
		if file.Name == "index.json" {
			must(t, json.Unmarshal(content, &index))
		} else if sum, _ := strings.CutPrefix(file.Name, "blobs/sha256/"); len(sum) == 64 {
			blobs["sha256:"+sum] = content
			upload, err := h.request(t.Context(), http.MethodPost, base+"/blobs/uploads/", "", nil)
			must(t, err)
			_, err = h.request(t.Context(), http.MethodPut, upload.Get("Location")+"&digest=sha256:"+sum, "application/octet-stream", content)
			must(t, err)
		}
	}
	_, err = h.request(t.Context(), http.MethodPut, base+"/manifests/1", index.Manifests[0].MediaType, blobs[index.Manifests[0].Digest])
	must(t, err)
}

// serveUDP returns the address of a new server, and the count of its requests.
func (h *headquarters) serveUDP(t *testing.T, answer func(request []byte) []byte) (string, *atomic.Int64) {
	t.Helper()
	conn, err := netnstest.Open(netnstest.Of(h.pid), net.ListenPacket, "udp", h.address.String()+":0")
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	var requests atomic.Int64
	go func() {
		for buffer := make([]byte, 1500); ; {
			size, from, err := conn.ReadFrom(buffer)
			if err != nil {
				return
			}
			requests.Add(1)
			_, _ = conn.WriteTo(answer(buffer[:size]), from)
		}
	}()
	return conn.LocalAddr().String(), &requests
}

// serveDNS gives every name under .test one address.
func (h *headquarters) serveDNS(t *testing.T, address string) string {
	server, _ := h.serveUDP(t, func(request []byte) []byte {
		var m dnsmessage.Message
		if m.Unpack(request) != nil || len(m.Questions) != 1 {
			return nil
		}
		m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
		if q := m.Questions[0]; q.Type == dnsmessage.TypeA && strings.HasSuffix(q.Name.String(), ".test.") {
			m.Answers = []dnsmessage.Resource{{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 5},
				Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address).As4()},
			}}
		}
		answer, _ := m.Pack()
		return answer
	})
	return server
}

// serveNTP answers with this machine's time, or with a Kiss-o'-Death if kiss is not empty.
func (h *headquarters) serveNTP(t *testing.T, kiss string) (string, *atomic.Int64) {
	return h.serveUDP(t, func(request []byte) []byte {
		const epoch = 2208988800 // from 1900 to 1970, in seconds
		answer, now := make([]byte, 48), time.Now()
		answer[0] = 4<<3 | 4
		copy(answer[24:32], request[40:])
		if copy(answer[12:16], kiss) == 0 {
			answer[1] = 2
			for _, at := range []int{16, 32, 40} {
				binary.BigEndian.PutUint64(answer[at:], uint64(now.Unix()+epoch)<<32|uint64(now.Nanosecond())<<32/1e9)
			}
		}
		return answer
	})
}

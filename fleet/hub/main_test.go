package hub_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/render"
)

// running is the hub that the tests of this package share: the API server in it cannot be started twice in one process.
type running struct {
	hub      *hub.Hub
	dir, url string
	config   *rest.Config // of an administrator
	kube     kubernetes.Interface
	objects  dynamic.Interface
	http     *http.Client // of an administrator
	nobody   *http.Client // knows the hub, is known by nobody
	logs     *buffer
	cleanFor string // the test for which the sites of earlier tests were last deleted
	balancer []byte // authority of the balancer that is said to be before the hub, PEM

	// plantInSettings sets these.
	planted map[string]string // the marked values, by place
	echo    *echoHost
}

type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

var shared running // set by TestMain

// asWorker is the argument with which the shared hub starts this binary for rendering.
const asWorker = "render-worker"

func TestMain(m *testing.M) {
	switch {
	case os.Args[len(os.Args)-1] == asWorker:
		if render.Serve(os.Stdin, os.Stdout) != nil {
			os.Exit(1)
		}
	case os.Getenv(envOwnHub) != "":
		os.Exit(m.Run())
	default:
		os.Exit(runTests(m))
	}
}

func runTests(m *testing.M) int {
	dir, err := os.MkdirTemp("", "atoll-hub-test-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithCancel(context.Background())
	ended, err := start(ctx, dir, func(*hub.Config) {})
	if err != nil {
		cancel()
		fmt.Fprintln(os.Stderr, err, shared.logs.String())
		return 1
	}
	code := m.Run()
	cancel()
	select {
	case err := <-ended:
		if err != nil {
			fmt.Fprintln(os.Stderr, "the hub ended with", err)
			code = 1
		}
	case <-time.After(time.Minute):
		fmt.Fprintln(os.Stderr, "the hub does not stop within a minute")
		code = 1
	}
	if code != 0 && testing.Verbose() {
		fmt.Fprintln(os.Stderr, shared.logs.String())
	}
	return code
}

func start(ctx context.Context, dir string, adjust func(*hub.Config)) (<-chan error, error) {
	shared.logs = &buffer{}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	balancer, _, err := enrol.NewAuthority()
	if err != nil {
		return nil, err
	}
	shared.balancer = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: balancer.Certificate().Raw})
	cfg := hub.Config{
		Render:  []string{"/proc/self/exe", asWorker},
		DataDir: filepath.Join(dir, "hub"), Listener: l, URLRoots: shared.balancer, BackupSchedule: scheduleIn(dir), Log: slog.New(slog.NewTextHandler(shared.logs, nil)),
	}
	if os.Getenv(envPlanted) != "" {
		if err := plantInSettings(&cfg, dir); err != nil {
			return nil, err
		}
	}
	adjust(&cfg)
	h, err := hub.New(cfg)
	if err != nil {
		return nil, err
	}
	shared.hub = h
	ended := make(chan error, 1)
	go func() { ended <- h.Run(ctx) }()
	deadline := time.Now().Add(2 * time.Minute)
	for !h.Ready() {
		select {
		case err := <-ended:
			return nil, fmt.Errorf("the hub ended with %w", err)
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("the hub is not ready within two minutes")
		}
	}
	shared.dir, shared.url = filepath.Join(dir, "hub"), h.URL()
	if shared.config, err = clientcmd.BuildConfigFromFlags("", filepath.Join(shared.dir, "admin.kubeconfig")); err != nil {
		return nil, err
	}
	shared.config.QPS = -1
	if shared.kube, err = kubernetes.NewForConfig(shared.config); err != nil {
		return nil, err
	}
	if shared.objects, err = dynamic.NewForConfig(shared.config); err != nil {
		return nil, err
	}
	if shared.http, err = rest.HTTPClientFor(shared.config); err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(shared.config.CAData)
	shared.nobody = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}, Timeout: time.Minute}
	return ended, nil
}

// call asks the hub and returns the status and the body.
func call(t *testing.T, client *http.Client, token, method, path string, in any) (int, string) {
	t.Helper()
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			t.Fatal(err)
		}
		body = bytes.NewReader(data)
	}
	r, err := http.NewRequestWithContext(t.Context(), method, shared.url+path, body)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	answer, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	data, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, string(data)
}

// admin asks as an administrator and reads the answer into out.
func admin(t *testing.T, method, path string, in, out any) {
	t.Helper()
	status, body := call(t, shared.http, "", method, path, in)
	if status >= 300 {
		t.Fatalf("%s %s: %d %s", method, path, status, body)
	}
	if out != nil {
		if err := json.Unmarshal([]byte(body), out); err != nil {
			t.Fatalf("%s %s: %v: %s", method, path, err, body)
		}
	}
}

// eventually waits until check returns nothing.
func eventually(t *testing.T, what string, check func() string) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for {
		why := check()
		if why == "" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %s", what, why)
		}
		select {
		case <-t.Context().Done():
			t.Fatal(t.Context().Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"oras.land/oras-go/v2/registry/remote/auth"

	"github.com/atollhq/atoll/tests/lab"
)

const (
	user     = "bench"
	nodePort = "30080"
)

const appObjects = `apiVersion: apps/v1
kind: Deployment
metadata: {name: till}
spec:
  replicas: 1
  selector: {matchLabels: {app: till}}
  template:
    metadata: {labels: {app: till}}
    spec:
      containers:
      - {name: main, image: %q}
---
apiVersion: v1
kind: Service
metadata: {name: till}
spec:
  type: NodePort
  selector: {app: till}
  ports: [{port: 80, targetPort: 8080, nodePort: ` + nodePort + `}]
`

// hub is a lab's hub, with a working copy of its repository.
type hub struct {
	lab.Hub
	registry
	binary, password, checkout string
	roots                      []byte
	pid                        int
}

func (b *bench) startHub(ctx context.Context, l *lab.Lab) (h *hub, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	h = &hub{binary: b.atoll}
	if h.Hub, err = l.StartHub(ctx); err != nil {
		return nil, err
	}
	if h.pid, err = l.HubPID(); err != nil {
		return nil, err
	}
	if h.password, err = h.run(ctx, h.binary, "fleet", "user", "create", user, "--group", "system:masters"); err != nil {
		return nil, err
	}
	if h.roots, err = os.ReadFile(h.CAFile()); err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(h.roots)
	h.host = strings.TrimPrefix(h.URL, "https://")
	h.client = &auth.Client{
		Client:     &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS13}}},
		Credential: auth.StaticCredential(h.host, auth.Credential{Username: user, Password: h.password}), Cache: auth.NewCache(),
	}
	h.checkout, err = os.MkdirTemp(b.work, "fleet")
	return h, err
}

func (h *hub) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "ATOLL_FLEET_KUBECONFIG=" + h.Kubeconfig(), "GIT_SSL_CAINFO=" + h.CAFile()}
	return cmd
}

// run runs a client of the hub and returns its output.
func (h *hub) run(ctx context.Context, name string, args ...string) (string, error) {
	cmd := h.command(ctx, name, args...)
	var problems strings.Builder
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", name, err, problems.String())
	}
	return strings.TrimSpace(string(out)), nil
}

// release pushes an image, and then a commit in which the app runs that image.
func (h *hub) release(ctx context.Context, i *image) error {
	if err := h.push(ctx, i); err != nil {
		return err
	}
	return h.pushApp(ctx, i.String(), fmt.Sprintf(appObjects, h.reference(i)))
}

func (h *hub) pushApp(ctx context.Context, message, objects string) error {
	for name, text := range map[string]string{
		"fleet.yaml":             "fleet: 1\nkubernetes: \"1.36\"\nnamespace: default\n",
		"apps/till/app.yaml":     "description: till\n",
		"apps/till/objects.yaml": objects,
	} {
		file := filepath.Join(h.checkout, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			return err
		}
	}
	remote := "https://" + user + ":" + h.password + "@" + h.host + "/git/fleet"
	git := []string{"-C", h.checkout, "-c", "user.name=" + user, "-c", "user.email=bench@example.com"}
	for _, args := range [][]string{{"init", "-b", "main"}, {"add", "-A"}, {"commit", "-m", message}, {"push", remote, "main"}} {
		if _, err := h.run(ctx, "git", append(git, args...)...); err != nil {
			return err
		}
	}
	return nil
}

// memoryMiB is the hub's anonymous resident memory: page cache and the binary's pages are left out.
func (h *hub) memoryMiB() (float64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kB float64
	_, err = fmt.Sscan(rest, &kB)
	return kB / 1024, err
}

// peakMiB samples the hub's memory while work runs.
func (h *hub) peakMiB(work func() error) (peak float64, err error) {
	done := make(chan error, 1)
	go func() { done <- work() }()
	for {
		now, readErr := h.memoryMiB()
		peak = max(peak, now)
		select {
		case err := <-done:
			return peak, errors.Join(err, readErr)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

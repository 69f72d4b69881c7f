// Package telemetrytest has receivers and a simulated site for tests of telemetry.
package telemetrytest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// LateSamples is the configuration that docs/fleet/telemetry.md asks for.
const LateSamples = "storage: {tsdb: {out_of_order_time_window: 7d}}\n"

// Binary returns the path of prometheus or promtool, or skips the test.
func Binary(t testing.TB, name string) string {
	t.Helper()
	root := os.Getenv("ATOLL_PROMETHEUS")
	if root == "" {
		t.Skip("needs ATOLL_PROMETHEUS, a directory with Debian's package unpacked; `scripts/soak telemetry` makes one")
	}
	return filepath.Join(root, "usr", "bin", name)
}

// Prometheus is a real server that takes remote write.
type Prometheus struct {
	t      testing.TB
	URL    string
	client *http.Client
}

// Network is where a Prometheus runs. The zero value is the test's own network.
type Network struct {
	// Enter precedes the command.
	Enter []string
	Dial  func(ctx context.Context, network, address string) (net.Conn, error)
}

// StartPrometheus runs a server at a free loopback address until the test ends.
func StartPrometheus(t testing.TB, in Network, address, config string) *Prometheus {
	t.Helper()
	dir := t.TempDir()
	argv := slices.Concat(in.Enter, []string{
		Binary(t, "prometheus"), "--config.file", filepath.Join(dir, "config.yaml"), "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", address, "--web.enable-remote-write-receiver", "--log.level=warn",
	})
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stderr = t.Output()
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "config.yaml"), []byte(config), 0o600), cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	p := &Prometheus{t, "http://" + address, &http.Client{Transport: &http.Transport{DialContext: in.Dial}, Timeout: time.Minute}}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if _, err := p.get("/-/ready"); err == nil {
			return p
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// WriteURL is the value for the hub's --metrics-url.
func (p *Prometheus) WriteURL() string { return p.URL + "/api/v1/write" }

func (p *Prometheus) get(path string) ([]byte, error) {
	response, err := p.client.Get(p.URL + path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return body, err
}

// Result is a series of a query's answer. Each point is a time in seconds and a value.
type Result struct {
	Metric map[string]string
	Value  [2]json.Number
	Values [][2]json.RawMessage
}

// Query evaluates PromQL at a time.
func (p *Prometheus) Query(query string, at time.Time) []Result {
	p.t.Helper()
	body, err := p.get(fmt.Sprintf("/api/v1/query?time=%.3f&query=%s", float64(at.UnixMilli())/1000, url.QueryEscape(query)))
	var answer struct{ Data struct{ Result []Result } }
	if err = errors.Join(err, json.Unmarshal(body, &answer)); err != nil {
		p.t.Fatalf("%s: %v", query, err)
	}
	return answer.Data.Result
}

// Value returns the value of a query that has one series, or else what it has.
func (p *Prometheus) Value(query string, at time.Time) string {
	p.t.Helper()
	results := p.Query(query, at)
	if len(results) == 1 {
		return results[0].Value[1].String()
	}
	return fmt.Sprintf("%d series: %v", len(results), results)
}

// Package testserver takes the place of Kubernetes' package of this name (k8s.io/apiserver/pkg/storage/etcd3/testserver) when its storage
// suites run against another subject: the two functions that the suites call, and an empty member for each call instead of an etcd in
// the test's own process. The members come from tests/datastore/pool, which listens on the socket that DATASTORE_POOL names.
package testserver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// request is what of a configuration the suites ever change.
type request struct {
	Progress      string
	Cert, Key, CA string
}

// answer names the member that was given.
type answer struct{ ID, URL string }

// NewTestConfig returns a configuration for RunEtcd. Of its fields, the certificates of clients and the interval of watch progress count.
func NewTestConfig(t testing.TB) *embed.Config { return embed.NewConfig() }

// RunEtcd returns a client of an empty member that nobody else uses, which ends with the test.
func RunEtcd(t testing.TB, cfg *embed.Config) *kubernetes.Client {
	t.Helper()
	if cfg == nil {
		cfg = NewTestConfig(t)
	}
	var want request
	if cfg.WatchProgressNotifyInterval != embed.NewConfig().WatchProgressNotifyInterval {
		want.Progress = cfg.WatchProgressNotifyInterval.String()
	}
	want.Cert, want.Key, want.CA = cfg.ClientTLSInfo.CertFile, cfg.ClientTLSInfo.KeyFile, cfg.ClientTLSInfo.TrustedCAFile
	var member answer
	if err := call("/take", want, &member); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := call("/end", struct {
			ID     string
			Failed bool
			Test   string
		}{member.ID, t.Failed(), t.Name()}, nil); err != nil {
			t.Error(err)
		}
	})

	tlsConfig, err := cfg.ClientTLSInfo.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	client, err := kubernetes.New(clientv3.Config{
		TLS: tlsConfig, Endpoints: []string{member.URL}, DialTimeout: 10 * time.Second,
		Logger: zaptest.NewLogger(t, zaptest.Level(zapcore.ErrorLevel)),
	})
	if err != nil {
		t.Fatal(err)
	}
	// The suites count the requests that the code under test makes.
	lists := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV, client.Kubernetes = storagetesting.NewKVRecorder(client.KV, lists), lists
	return client
}

// call asks the pool.
func call(path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	client := http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", os.Getenv("DATASTORE_POOL"))
		},
	}}
	resp, err := client.Post("http://pool"+path, "application/json", bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("ask the pool of members: %w", err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("ask the pool of members: %s", text)
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(text, out)
}

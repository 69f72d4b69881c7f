package bucket_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/hub/internal/imagestore"
	"github.com/atollhq/atoll/fleet/hub/internal/imagestore/bucket"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/pkg/remedy"
)

const secret = "only-for-this-test"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeKeys(t *testing.T, file, id string) {
	must(t, os.WriteFile(file, []byte("[default]\naws_access_key_id = "+id+"\naws_secret_access_key = "+secret+"\n"), 0o600))
}

func open(t *testing.T, url, id string) (b *bucket.Bucket, keys string) {
	keys = filepath.Join(t.TempDir(), "keys")
	writeKeys(t, keys, id)
	b, err := bucket.New(bucket.Config{URL: url, Region: "us-east-1", CredentialsFile: keys})
	must(t, err)
	return b, keys
}

func TestBadSettings(t *testing.T) {
	keys, malformed := filepath.Join(t.TempDir(), "keys"), filepath.Join(t.TempDir(), "keys")
	writeKeys(t, keys, "hub")
	must(t, os.WriteFile(malformed, []byte(secret+"\n"), 0o600))
	for _, cfg := range []bucket.Config{
		{URL: "s3://images", CredentialsFile: keys},
		{URL: "https://s3.example", CredentialsFile: keys},
		{URL: "https://s3.example/images/../other", CredentialsFile: keys},
		{URL: "https://hub:" + secret + "@s3.example/images", CredentialsFile: keys},
		{URL: "https://s3.example/images", CredentialsFile: malformed},
		{URL: "https://s3.example/images", CredentialsFile: keys + ".absent"},
	} {
		if _, err := bucket.New(cfg); remedy.Of(err) == "" || strings.Contains(err.Error(), secret) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

func TestAReadSurvivesABrokenResponseAndNewKeys(t *testing.T) {
	content := strings.Repeat("0123456789", 1000)
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 {
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Length", fmt.Sprint(len(content)))
			_, _ = io.WriteString(w, content[:5003])
			return
		}
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=new/") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		http.ServeContent(w, r, "", time.Now(), strings.NewReader(content))
	}))
	defer server.Close()
	b, keys := open(t, server.URL+"/images", "old")
	blob, err := b.Open(t.Context(), "layer")
	must(t, err)
	writeKeys(t, keys, "new")
	got, err := io.ReadAll(blob)
	if must(t, errors.Join(err, blob.Close())); string(got) != content || requests.Load() != 2 {
		t.Errorf("%d bytes in %d requests", len(got), requests.Load())
	}
}

// startS3 runs SeaweedFS with the bucket "images", and returns its URL.
func startS3(t *testing.T) string {
	weed, err := exec.LookPath("weed")
	if err != nil {
		t.Skip("needs weed of SeaweedFS in PATH; `scripts/soak registry` installs it")
	}
	s3 := porttest.Reserve(t)
	server := exec.CommandContext(t.Context(), weed, "server", "-s3", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=16", "-volume.max=16", "-s3.port.iceberg=0", fmt.Sprintf("-s3.port=%d", s3.Port()))
	for _, port := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
		server.Args = append(server.Args, fmt.Sprintf("-%s=%d", port, porttest.Reserve(t).Port()))
	}
	server.Dir, server.Env = t.TempDir(), []string{"AWS_ACCESS_KEY_ID=hub", "AWS_SECRET_ACCESS_KEY=" + secret}
	must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // killed
	client, err := minio.New(s3.String(), &minio.Options{Creds: credentials.NewStaticV4("hub", secret, ""), Region: "us-east-1", MaxRetries: 1})
	must(t, err)
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(200 * time.Millisecond) {
		if err := client.MakeBucket(t.Context(), "images", minio.MakeBucketOptions{}); err == nil || time.Now().After(deadline) {
			must(t, err)
			return "http://" + s3.String()
		}
	}
}

func TestStoreOnRealStorage(t *testing.T) {
	ctx, url := t.Context(), startS3(t)
	store := func(path, id string) *imagestore.Store {
		b, _ := open(t, url+path, id)
		s := imagestore.New(imagestore.Config{Dir: t.TempDir(), Backend: b, Replicated: true, Names: []string{"hub.example"}})
		t.Cleanup(s.Close)
		return s
	}
	for name, s := range map[string]*imagestore.Store{"no such bucket": store("/absent", "hub"), "wrong keys": store("/images", "other")} {
		if err := s.Check(ctx); remedy.Of(err) == "" || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", name, err)
		}
	}

	leader, replica, neighbour := store("/images/hub", "hub"), store("/images/hub", "hub"), store("/images/hub2", "hub")
	for _, content := range []string{"0123456789", "unused"} {
		must(t, leader.PutBlob(ctx, digest.FromString(content), strings.NewReader(content)))
		must(t, neighbour.PutBlob(ctx, digest.FromString(content), strings.NewReader(content)))
	}
	used, unused := digest.FromString("0123456789"), digest.FromString("unused")
	_, err := leader.PutManifest(ctx, "shop/till", "1", "", fmt.Appendf(nil, `{"schemaVersion":2,"config":{"digest":%q,"size":10}}`, used))
	must(t, err)
	for after, want := range []int64{0, int64(len("unused"))} {
		if usage, err := replica.Collect(ctx, time.Now().Add(2*imagestore.Grace*time.Duration(after))); err != nil || usage.RemovedBytes != want {
			t.Fatalf("%+v, %v, want %d bytes removed", usage, err, want)
		}
	}
	if _, err := replica.KeepBlob(ctx, unused); !errors.Is(err, imagestore.ErrNotFound) {
		t.Errorf("the unused blob: %v", err)
	}
	_, err = neighbour.KeepBlob(ctx, unused)
	must(t, err)
	_, err = replica.Resolve(ctx, "hub.example/shop/till:1")
	must(t, err)
	blob, err := replica.OpenBlob(ctx, "hub.example/shop/till", used)
	must(t, err)
	got, err := io.ReadAll(io.MultiReader(io.NewSectionReader(blob, 7, 9), io.NewSectionReader(blob, 1, 2)))
	if must(t, errors.Join(err, blob.Close())); string(got) != "78912" {
		t.Errorf("read %q", got)
	}
}

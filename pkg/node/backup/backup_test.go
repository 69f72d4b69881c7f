package backup_test

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/egress"
	"github.com/atollhq/atoll/pkg/node/backup"
)

// content is a datastore that consists of a few bytes.
type content []byte

func (c content) Save(_ context.Context, w io.Writer) (int64, error) {
	_, err := w.Write(c)
	return 7, err
}

func anything(context.Context, string) error { return nil }

// toHandler sends requests to a handler, whatever their host.
type toHandler struct{ http.Handler }

func (h toHandler) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r.Body == nil {
		r.Body = http.NoBody
	}
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

// Another server behaves like any snapshot.Store: it rejects incomplete snapshots and names outside its directory.
func TestSnapshotsOnAnotherServer(t *testing.T) {
	dir, there := t.TempDir(), snapshot.Folder{Dir: filepath.Join(t.TempDir(), "copies")}
	for _, name := range []string{"server/tls/server-ca.key", "server/cred/encryption-config.json"} {
		file := filepath.Join(dir, name)
		checktest.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("key"), 0o600)))
	}
	here := snapshot.Folder{Dir: filepath.Join(dir, "snapshots")}
	h, err := snapshot.Maker{DataDir: dir, Node: "n1", Program: "test", Datastore: content("objects"), Check: anything, Folder: here}.Save(t.Context(), "manual")
	checktest.NoError(t, err)
	mux := http.NewServeMux()
	for pattern, handler := range backup.Routes(there) {
		mux.Handle(pattern, handler)
	}
	remote := backup.Peer("n2", &http.Client{Transport: toHandler{mux}})
	names := func() (list []string) {
		infos, err := remote.List(t.Context())
		if err != nil {
			t.Error(err)
		}
		for _, i := range infos {
			list = append(list, i.Name)
		}
		return list
	}
	whole := read(t, here, h.Name)
	if err := remote.Put(t.Context(), h.Name, bytes.NewReader(whole[:len(whole)-1])); err == nil {
		t.Error("a snapshot that was cut off was taken")
	}
	if err := remote.Put(t.Context(), "../evil", bytes.NewReader(whole)); err == nil {
		t.Error("a name that leads elsewhere was taken")
	}
	if got := names(); got != nil {
		t.Errorf("it has %v", got)
	}
	if _, err := remote.Get(t.Context(), h.Name); !errors.Is(err, snapshot.ErrNone) {
		t.Errorf("fetching what is not there: %v", err)
	}
	checktest.NoError(t, remote.Put(t.Context(), h.Name, bytes.NewReader(whole)))
	if got := names(); !slices.Equal(got, []string{h.Name}) {
		t.Errorf("it has %v", got)
	}
	if !bytes.Equal(read(t, remote, h.Name), whole) {
		t.Error("what comes back differs")
	}
	if err := remote.Delete(t.Context(), h.Name); err != nil || names() != nil {
		t.Errorf("deleted: %v, it has %v", err, names())
	}
}

func read(t *testing.T, s snapshot.Store, name string) []byte {
	t.Helper()
	r, err := s.Get(t.Context(), name)
	checktest.NoError(t, err)
	defer r.Close()
	data, err := io.ReadAll(r)
	checktest.NoError(t, err)
	return data
}

// The bucket's CA and keys are read from files.
func TestBucketOfTheOwner(t *testing.T) {
	dir := t.TempDir()
	var authorization string
	storage := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		authorization = r.Header.Get("Authorization")
		_, _ = io.WriteString(w, "<ListBucketResult></ListBucketResult>")
	}))
	defer storage.Close()
	caFile := filepath.Join(dir, "ca.pem")
	keys := filepath.Join(dir, "keys")
	for file, text := range map[string][]byte{
		caFile: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: storage.Certificate().Raw}),
		keys:   []byte("aws_access_key_id = shop\naws_secret_access_key = topsecret\n"),
	} {
		checktest.NoError(t, os.WriteFile(file, text, 0o600))
	}
	cfg := config.Default()
	if plan, err := backup.NewPlan(cfg, func() egress.Policy { return egress.Policy{} }); err != nil || plan.Bucket != nil {
		t.Errorf("nobody named one: %v, %v", plan.Bucket, err)
	}
	cfg.SnapshotS3, cfg.SnapshotS3Keys, cfg.SnapshotS3CAFile = storage.URL+"/backups/shop", keys, caFile
	plan, err := backup.NewPlan(cfg, func() egress.Policy { return egress.Policy{} })
	checktest.NoError(t, err)
	defer plan.Bucket.Client.CloseIdleConnections()
	if infos, err := plan.Bucket.List(t.Context()); err != nil || len(infos) != 0 {
		t.Errorf("it lists %v, %v", infos, err)
	}
	if !strings.Contains(authorization, "Credential=shop/") || !strings.Contains(authorization, "/us-east-1/s3/") || strings.Contains(authorization, "topsecret") {
		t.Errorf("it was asked with %q", authorization)
	}
	cfg.SnapshotS3CAFile = ""
	var route egress.Route
	if plan, err = backup.NewPlan(cfg, func() egress.Policy { return egress.Policy{Route: route} }); err != nil {
		t.Fatal(err)
	}
	if _, err := plan.Bucket.List(t.Context()); err == nil {
		t.Error("a bucket with an unknown CA is trusted")
	}
	route.CAs = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: storage.Certificate().Raw}))
	if _, err := plan.Bucket.List(t.Context()); err != nil {
		t.Errorf("with the site's CA: %v", err)
	}
	cfg.SnapshotS3CAFile = keys
	if _, err := backup.NewPlan(cfg, func() egress.Policy { return egress.Policy{} }); err == nil || remedy.Of(err) == "" || strings.Contains(err.Error(), "topsecret") {
		t.Errorf("a file that is no certificate: %v", err)
	}
}

func TestSettingsReachThePlan(t *testing.T) {
	cfg := config.Default()
	plan := func() backup.Plan {
		return checktest.Must(backup.NewPlan(cfg, func() egress.Policy { return egress.Policy{} }))
	}
	cfg.SnapshotS3, cfg.SnapshotS3Region, cfg.SnapshotS3VirtualHost = "https://s3.example/backups", "eu-north-1", true
	if got := plan().S3(); got.Region != "eu-north-1" || !got.VirtualHost {
		t.Errorf("the bucket is reached with %+v", got)
	}
	if plan().Schedule == (snapshot.Schedule{}) {
		t.Error("there is no schedule by default")
	}
	cfg.DisableSnapshots = true
	if plan().Schedule != (snapshot.Schedule{}) {
		t.Error("disable-snapshots leaves a schedule")
	}
}

package snapshot_test

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

// storage is a small server that speaks S3: it checks the key's ID, the region and the sums, and gives lists in pages.
type storage struct {
	keys snapshot.Keys
	now  func() time.Time

	mu      sync.Mutex
	objects map[string][]byte // by key, in the bucket "backups"
	heads   []string          // of all requests, as a log of the storage would have them
}

const pageSize = 2

func (s *storage) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heads = append(s.heads, fmt.Sprint(r.Method, " ", r.URL, r.Header))
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	refuse := func(code int, text string) {
		w.WriteHeader(code)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", text)
	}
	sum := sha256.Sum256(body)
	at, err := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
	weak := md5.Sum(body)
	scope := fmt.Sprintf("Credential=%s/%s/eu-test-1/", s.keys.ID, at.Format("20060102"))
	key, inBucket := strings.CutPrefix(r.URL.Path, "/backups")
	key = strings.TrimPrefix(key, "/")
	switch {
	case err != nil || s.now().Sub(at).Abs() > 15*time.Minute:
		refuse(http.StatusForbidden, "RequestTimeTooSkewed")
	case !strings.Contains(r.Header.Get("Authorization"), scope):
		refuse(http.StatusForbidden, "SignatureDoesNotMatch")
	case r.Method == http.MethodPut && (r.Header.Get("X-Amz-Content-Sha256") != hex.EncodeToString(sum[:]) ||
		r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(weak[:])):
		refuse(http.StatusBadRequest, "BadDigest")
	case !inBucket:
		refuse(http.StatusNotFound, "NoSuchBucket")
	case key == "":
		s.list(w, r)
	case r.Method == http.MethodPut:
		s.objects[key] = body
	case s.objects[key] == nil && r.Method == http.MethodGet:
		refuse(http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodGet:
		http.ServeContent(w, r, "", at, bytes.NewReader(s.objects[key]))
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	}
}

func (s *storage) list(w http.ResponseWriter, r *http.Request) {
	type object struct {
		Key  string
		Size int
	}
	page := struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []object
	}{}
	var keys []string
	for key := range s.objects {
		if strings.HasPrefix(key, r.URL.Query().Get("prefix")) && key > r.URL.Query().Get("continuation-token") {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	if len(keys) > pageSize {
		keys, page.IsTruncated, page.NextContinuationToken = keys[:pageSize], true, keys[pageSize-1]
	}
	for _, key := range keys {
		page.Contents = append(page.Contents, object{key, len(s.objects[key])})
	}
	_ = xml.NewEncoder(w).Encode(page)
}

// bucket makes a bucket and the storage behind it.
func bucket(t *testing.T, folder string) (*snapshot.Bucket, *storage) {
	t.Helper()
	s := &storage{keys: snapshot.Keys{ID: "the-id", Secret: "the-secret"}, now: time.Now, objects: map[string][]byte{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	file := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, []byte("[default]\naws_access_key_id = the-id\naws_secret_access_key=the-secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	b, err := snapshot.NewBucket(server.URL+"/"+folder, "eu-test-1", func() (snapshot.Keys, error) { return snapshot.ReadKeys(file) }, transport)
	if err != nil {
		t.Fatal(err)
	}
	return b, s
}

func TestBucketIsAStore(t *testing.T) {
	for _, folder := range []string{"backups", "backups/shops/0421/", "backups/a folder+more"} {
		t.Run(folder, func(t *testing.T) {
			b, s := bucket(t, folder)
			ctx := t.Context()
			s.objects["elsewhere/scheduled-20260901T030000Z.atollsnap"] = []byte("of another shop")
			var names []string
			for i := range 5 {
				name := snapshot.NewName("scheduled", at.Add(time.Duration(i)*time.Hour))
				names = append(names, name)
				if err := b.Put(ctx, name, strings.NewReader("content of "+name)); err != nil {
					t.Fatal(err)
				}
			}
			if err := b.Put(ctx, names[0], io.LimitReader(strings.NewReader("of unknown length"), 100)); err != nil {
				t.Fatal(err)
			}
			infos, err := b.List(ctx)
			if err != nil {
				t.Fatal(err)
			}
			var listed []string
			for _, i := range infos {
				listed = append(listed, i.Name)
			}
			if !slices.Equal(listed, names) || infos[0].Bytes != int64(len("of unknown length")) {
				t.Errorf("listed %+v", infos)
			}
			r, err := b.Get(ctx, names[1])
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(r)
			r.Close()
			if err != nil || string(got) != "content of "+names[1] {
				t.Errorf("got %q, %v", got, err)
			}
			for range 2 { // gone already is fine
				if err := b.Delete(ctx, names[1]); err != nil {
					t.Error(err)
				}
			}
			if _, err := b.Get(ctx, names[1]); !errors.Is(err, snapshot.ErrNone) {
				t.Errorf("what was deleted: %v", err)
			}
			if _, err := b.Get(ctx, "../secret"); !errors.Is(err, snapshot.ErrNone) {
				t.Errorf("a name that is none: %v", err)
			}
			for _, head := range s.heads {
				if strings.Contains(head, "the-secret") {
					t.Errorf("the key was sent: %s", head)
				}
			}
		})
	}
}

// A refusal says what to do, and never what the keys are.
func TestBucketRefuses(t *testing.T) {
	name := snapshot.NewName("scheduled", at)
	for _, row := range []struct {
		name   string
		change func(b *snapshot.Bucket, s *storage)
		want   string // of error and remedy
	}{
		{"wrong key", func(_ *snapshot.Bucket, s *storage) { s.keys.ID = "another" }, "check the keys in the file"},
		{"no such bucket", func(b *snapshot.Bucket, _ *storage) { b.URL.Path = "/other" }, "make the bucket"},
		{"wrong region", func(b *snapshot.Bucket, _ *storage) { b.Region = "us-east-1" }, "check the keys"},
		{"a wrong clock", func(_ *snapshot.Bucket, s *storage) { s.now = func() time.Time { return at.AddDate(-40, 0, 0) } }, "set the clock"},
		{"out of reach", func(b *snapshot.Bucket, _ *storage) { b.URL.Host = "127.0.0.1:1" }, "check snapshot-s3"},
		{"a file without keys", func(b *snapshot.Bucket, _ *storage) {
			b.Keys = func() (snapshot.Keys, error) { return snapshot.ReadKeys("/dev/null") }
		}, "aws_access_key_id = "},
	} {
		t.Run(row.name, func(t *testing.T) {
			b, s := bucket(t, "backups")
			row.change(b, s)
			err := b.Put(context.WithoutCancel(t.Context()), name, strings.NewReader("x"))
			text := fmt.Sprintf("%v %+v %s", err, err, remedy.Of(err))
			if err == nil || !strings.Contains(text, row.want) {
				t.Errorf("it says %s", text)
			}
			if strings.Contains(text, "the-secret") || strings.Contains(text, "the-id") {
				t.Errorf("it tells a key: %s", text)
			}
		})
	}
	if text := fmt.Sprintf("%v %+v %#v %s", snapshot.Keys{ID: "the-id", Secret: "the-secret"}, snapshot.Keys{Secret: "the-secret"}, snapshot.Keys{Secret: "the-secret"}, snapshot.Keys{Secret: "the-secret"}); strings.Contains(text, "the-") {
		t.Error("keys are printed: ", text)
	}
	for _, bad := range []string{"", "bucket", "s3://bucket", "https://host", "https://host/", "https://id:key@host/bucket", "https://host/bucket?x=y"} {
		if _, err := snapshot.NewBucket(bad, "", nil, &http.Transport{}); err == nil {
			t.Errorf("%q was taken", bad)
		}
	}
}

// A bucket is a place like any other: what this server has is brought there, whole.
func TestKeeperCopiesToABucket(t *testing.T) {
	b, _ := bucket(t, "backups/shop")
	m := maker(site(t), []byte("rows"))
	h, err := m.Save(t.Context(), snapshot.Scheduled)
	if err != nil {
		t.Fatal(err)
	}
	k := snapshot.NewKeeper(snapshot.KeeperConfig{
		Maker: m, Keep: 2, Leading: func() bool { return true },
		Places: func() []snapshot.Place { return []snapshot.Place{{Name: b.Name(), Store: b, SignerOf: b.SignerOf}} },
	}, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- k.Run(ctx, func() {}) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	for deadline := time.Now().Add(time.Minute); names(t, b) == ""; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("nothing is there; problems: %v", k.Problems())
		}
	}
	r, err := b.Get(t.Context(), h.Name)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if got, _, err := snapshot.Check(r); err != nil || got.Name != h.Name {
		t.Errorf("what is there: %+v, %v", got, err)
	}
}

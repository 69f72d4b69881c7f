package archive_test

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/render/archive"
)

// tgz packs entries; a size without text is that many zeros.
func tgz(t testing.TB, entries ...tar.Header) []byte {
	t.Helper()
	var b bytes.Buffer
	packed := gzip.NewWriter(&b)
	w := tar.NewWriter(packed)
	for _, h := range entries {
		text := h.Uname
		h.Uname = ""
		if h.Mode = 0o644; h.Size == 0 {
			h.Size = int64(len(text))
		}
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if text == "" {
			text = strings.Repeat("\x00", int(h.Size))
		}
		if _, err := w.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := packed.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func file(name, text string) tar.Header { return tar.Header{Name: name, Uname: text} }

func sum(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

func TestFetch(t *testing.T) {
	good := tgz(t, file("chart/Chart.yaml", "name: x"), file("chart/templates/a.yaml", "a: 1"))
	many := make([]tar.Header, 30)
	for i := range many {
		many[i] = file(fmt.Sprint("f", i), "x")
	}
	bodies := map[string][]byte{
		"/good.tgz":  good,
		"/bomb.tgz":  tgz(t, tar.Header{Name: "zeros", Size: 5 << 20}),
		"/many.tgz":  tgz(t, many...),
		"/up.tgz":    tgz(t, file("../../evil", "x")),
		"/link.tgz":  tgz(t, tar.Header{Name: "l", Typeflag: tar.TypeSymlink, Linkname: "/etc/passwd"}),
		"/long.tgz":  append(bytes.Clone(good), make([]byte, 2<<20)...),
		"/noise.tgz": []byte("no archive at all"),
	}
	asked := 0
	var web *httptest.Server
	web = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked++
		w.Header().Set("X-Terraform-Get", web.URL+"/elsewhere.tgz")
		switch data, ok := bodies[r.URL.Path]; {
		case ok:
			_, _ = w.Write(data)
		case r.URL.Path == "/moved.tgz":
			http.Redirect(w, r, "http://127.0.0.1:1/good.tgz", http.StatusFound)
		default:
			http.NotFound(w, r)
		}
	}))
	defer web.Close()
	dir := t.TempDir()
	f := archive.New(dir, web.Client(), archive.Limits{Download: 1 << 20, Unpacked: 1 << 20, Files: 20})
	for range 2 {
		files, err := f.Fetch(t.Context(), web.URL+"/good.tgz", sum(good))
		if err != nil {
			t.Fatal(err)
		}
		if data, err := fs.ReadFile(files, "chart/templates/a.yaml"); err != nil || string(data) != "a: 1" {
			t.Errorf("%q, %v", data, err)
		}
	}
	if asked != 1 {
		t.Errorf("asked %d times", asked)
	}
	other := sum([]byte("other"))
	for _, row := range []struct{ address, checksum, want string }{
		{web.URL + "/good.tgz", other, "its checksum is " + sum(good)},
		{web.URL + "/good.tgz", "", "is no checksum"},
		{web.URL + "/good.tgz", "md5:d41d8cd98f00b204e9800998ecf8427e", "is no checksum"},
		{web.URL + "/bomb.tgz", sum(bodies["/bomb.tgz"]), "larger than limit"},
		{web.URL + "/many.tgz", sum(bodies["/many.tgz"]), "too many files"},
		{web.URL + "/up.tgz", sum(bodies["/up.tgz"]), "entry contains"},
		{web.URL + "/link.tgz", sum(bodies["/link.tgz"]), ""},
		{web.URL + "/long.tgz", sum(bodies["/long.tgz"]), ""},
		{web.URL + "/noise.tgz", sum(bodies["/noise.tgz"]), "gzip"},
		{web.URL + "/none.tgz", other, "404"},
		{web.URL + "/moved.tgz", other, "redirected to http://127.0.0.1:1/good.tgz"},
		{strings.Replace(web.URL, "https", "http", 1) + "/good.tgz", sum(good), "is no address"},
		{"file:///etc/passwd.tgz", other, "is no address"},
		{"git::https://h/x.tgz", other, "is no address"},
		{"https://h/x.tgz//sub", other, "is no address"},
		{"https://me:secret@h/x.tgz", other, "is no address"},
		{"https://h/x.exe", other, "no archive that can be unpacked"},
	} {
		_, err := f.Fetch(t.Context(), row.address, row.checksum)
		if row.address == web.URL+"/link.tgz" && err == nil {
			continue // a link that was left out is as good as one that was refused; the check below sees to it
		}
		if err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v", row.address, err)
		}
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".fetch-") {
			t.Errorf("left behind: %s", e.Name())
		}
		if err := fs.WalkDir(os.DirFS(dir+"/"+e.Name()), ".", func(name string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() && !e.Type().IsRegular() {
				t.Errorf("%s is %s", name, e.Type())
			}
			return err
		}); err != nil {
			t.Error(err)
		}
	}
}

type countedCut int

func (c *countedCut) RoundTrip(*http.Request) (*http.Response, error) {
	*c++
	return nil, errors.New("the cable is out")
}

// Whoever asks all the time does not wait for an address that is dead each time.
func TestFetchAtTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tries countedCut
		f := archive.New(t.TempDir(), &http.Client{Transport: &tries}, archive.Limits{})
		for range 360 {
			if _, err := f.FetchAtTimes(t.Context(), "https://gone.example/x.tgz", sum(nil)); err == nil || !strings.Contains(err.Error(), "the cable is out") {
				t.Fatalf("says %v", err)
			}
			time.Sleep(10 * time.Second)
		}
		if tries < 6 || tries > 15 {
			t.Errorf("%d requests in an hour", tries)
		}
	})
}

// shelf is what hubs have in common.
type shelf map[string][]byte

func (s shelf) Get(_ context.Context, name string) ([]byte, error) { return s[name], nil }
func (s shelf) Put(_ context.Context, name string, data []byte) error {
	s[name] = data
	return nil
}

// What one hub has fetched another has too when the address is dead.
func TestAddressThatIsDead(t *testing.T) {
	good := tgz(t, file("chart/Chart.yaml", "name: x"))
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(good) }))
	common := shelf{}
	fetch := func() error {
		f := archive.New(t.TempDir(), web.Client(), archive.Limits{})
		f.SetBehind(common)
		files, err := f.Fetch(t.Context(), web.URL+"/good.tgz", sum(good))
		if err == nil {
			_, err = fs.Stat(files, "chart/Chart.yaml")
		}
		return err
	}
	if err := fetch(); err != nil {
		t.Fatal(err)
	}
	web.Close()
	if err := fetch(); err != nil {
		t.Errorf("another hub: %v", err)
	}
	for name := range common {
		common[name] = []byte("damaged")
	}
	if err := fetch(); err == nil {
		t.Error("an archive that was changed is taken")
	}
}

// Whatever an archive holds, there are plain files within the limits in its own folder afterwards, or nothing.
func FuzzUnpack(f *testing.F) {
	for _, h := range []tar.Header{file("chart/a.yaml", "a: 1"), file("../../evil", "x"), {Name: "l", Typeflag: tar.TypeSymlink, Linkname: "/"}} {
		f.Add("tgz", tgz(f, h))
		r, err := gzip.NewReader(bytes.NewReader(tgz(f, h)))
		if err != nil {
			f.Fatal(err)
		}
		plain, _ := io.ReadAll(r) // packed just now
		f.Add("tar", plain)
	}
	var zipped bytes.Buffer
	w := zip.NewWriter(&zipped)
	if err := errors.Join(w.AddFS(fstest.MapFS{"a.yaml": {Data: []byte("a: 1"), Mode: 0o644}}), w.Close()); err != nil {
		f.Fatal(err)
	}
	f.Add("zip", zipped.Bytes())
	f.Add("tzst", []byte("\x28\xb5\x2f\xfd"))
	f.Add("txz", []byte("\xfd7zXZ\x00"))
	f.Fuzz(func(t *testing.T, kind string, data []byte) {
		if kind == "tar" { // packed here, or few changes would get as far as its entries
			var b bytes.Buffer
			w := gzip.NewWriter(&b)
			_, _ = w.Write(data) // into memory
			_ = w.Close()
			kind, data = "tgz", b.Bytes()
		}
		root, name, left := t.TempDir(), strings.TrimPrefix(sum(data), "sha256:"), int64(1<<16)
		dir := filepath.Join(root, "hub", "archives")
		fetcher := archive.New(dir, &http.Client{Transport: new(countedCut)}, archive.Limits{Unpacked: left, Files: 20})
		fetcher.SetBehind(shelf{name: data})
		_, refused := fetcher.Fetch(t.Context(), "https://gone.example/x."+kind, sum(data))
		err := filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			if err != nil || info.IsDir() {
				return err
			}
			if left -= info.Size(); refused != nil || left < 0 || !info.Mode().IsRegular() || !strings.HasPrefix(path, filepath.Join(dir, name)) {
				t.Errorf("%s is there, %s with %d bytes, after %v", path, info.Mode(), info.Size(), refused)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

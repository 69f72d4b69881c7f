package parcel_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/parcel"
)

func TestParcel(t *testing.T) {
	store, err := content.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	put := func(text string) wire.Digest {
		t.Helper()
		d, err := store.Put([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	base := strings.Repeat("a line of a bundle that stays as it is\n", 20)
	old, now, empty := put(base+"image: one\n"), put(base+"image: two\n"), put("")
	none := wire.DigestOf([]byte("none"))
	body, err := json.Marshal(parcel.Request{Blobs: []parcel.Wish{{Digest: now, Have: []wire.Digest{old}}, {Digest: none}, {Digest: empty}, {Digest: old}}})
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	parcel.Handler(content.Handler(store)).ServeHTTP(w, httptest.NewRequest(http.MethodPost, wire.PathParcel, bytes.NewReader(body)))
	answer := w.Body.Bytes()
	got := map[wire.Digest]string{}
	read := func(data []byte) error {
		return parcel.Read(bytes.NewReader(data), func(f parcel.Frame) error {
			if f.Body == nil {
				got[f.Digest] = "missing"
				return nil
			}
			data := f.Body
			if kind, dict, _ := strings.Cut(f.Coding, ";dict="); kind == "zstd" {
				var dictionary []byte
				if dict != "" {
					var err error
					if dictionary, err = store.Read(wire.Digest(dict)); err != nil {
						return err
					}
				}
				var err error
				if data, err = content.Decompress(f.Body, dictionary, 1<<20); err != nil {
					return err
				}
			}
			if wire.DigestOf(data) != f.Digest {
				return fmt.Errorf("%s is another blob", f.Digest)
			}
			got[f.Digest] = f.Coding
			return nil
		})
	}
	if err := read(answer); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(got[now], string(old)) || got[none] != "missing" || len(got) != 4 {
		t.Errorf("got %v", got)
	}
	for cut := range answer { // a parcel that ends anywhere
		clear(got)
		if err := read(answer[:cut]); err == nil && len(got) == 4 {
			t.Fatalf("cut at %d of %d: nothing is missed", cut, len(answer))
		}
	}
}

func TestAWholeParcelIsMadeOnce(t *testing.T) {
	asked := 0
	h := parcel.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked++; asked == 1 {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, "answer ", asked)
	}))
	for _, step := range [][2]string{{"a", "missing"}, {"a", "answer 2"}, {"a", "answer 2"}, {"b", "answer 3"}} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, wire.PathParcel, strings.NewReader(fmt.Sprintf(`{"blobs":[{"digest":%q}]}`, wire.DigestOf([]byte(step[0]))))))
		if !strings.Contains(w.Body.String(), step[1]) {
			t.Errorf("%v: %s", step, w.Body)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte(`{"digest":"` + string(wire.DigestOf(nil)) + `","bytes":1}` + "\nx"))
	f.Fuzz(func(t *testing.T, data []byte) {
		total := 0
		_ = parcel.Read(bytes.NewReader(data), func(f parcel.Frame) error { total += len(f.Body); return nil })
		if total > len(data) {
			t.Fatal("more than there was")
		}
	})
}

func FuzzHandler(f *testing.F) {
	f.Add([]byte(`{"blobs":[{"digest":"sha256:x","have":["../.."]}]}`))
	h := parcel.Handler(http.NotFoundHandler())
	f.Fuzz(func(t *testing.T, data []byte) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, wire.PathParcel, bytes.NewReader(data)))
		_ = parcel.Read(w.Body, func(parcel.Frame) error { return io.EOF })
	})
}

package imagefetch

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/imagesource"
)

// These tests are of a hub that misbehaves. Those against the real one are in fleet/hub/images/imageserve.

func layer(name string, index int, size int64) imagesource.Layer {
	d := string(wire.DigestOf([]byte(name)))
	return imagesource.Layer{Image: d, Manifest: d, Digest: d, DiffID: d, Index: index, Size: size}
}

func TestChooseBase(t *testing.T) {
	for _, row := range []struct {
		name  string
		bases []imagesource.Layer
		want  int
	}{
		{"the similar size", []imagesource.Layer{layer("a", 2, 300), layer("b", 3, 1050)}, 1},
		{"of equal model files, the same position", []imagesource.Layer{layer("a", 1, 1000), layer("b", 2, 1000)}, 1},
		{"the newest version, though an older is a little closer", []imagesource.Layer{layer("a", 2, 980), layer("b", 2, 999)}, 0},
		{"none that is far smaller", []imagesource.Layer{layer("a", 2, 50)}, -1},
		{"none with a bad digest", []imagesource.Layer{{Digest: "../x", Size: 1000}}, -1},
	} {
		var bases []imagesource.Base
		for _, l := range row.bases {
			bases = append(bases, imagesource.Base{Layer: l})
		}
		got, ok := chooseBase(layer("new", 2, 1000), bases)
		if ok != (row.want >= 0) || (ok && got.Layer != row.bases[row.want]) {
			t.Errorf("%s: got %+v, %v", row.name, got.Layer, ok)
		}
	}
}

func clientOf(t *testing.T, hub http.HandlerFunc) *Client {
	server := httptest.NewServer(hub)
	t.Cleanup(server.Close)
	return New(Config{HTTP: server.Client(), Base: server.URL, Log: slog.New(slog.DiscardHandler)})
}

func TestBadOfferLeadsToTheWholeLayer(t *testing.T) {
	content := strings.Repeat("x", minDeltaBytes)
	offer := func(digest string, size, target int64) string {
		return fmt.Sprintf(`{"digest":%q,"size":%d,"baseSize":1,"targetSize":%d}`, digest, size, target)
	}
	valid := string(wire.DigestOf(nil))
	for _, text := range []string{
		"not JSON", offer("../../etc/passwd", 1, 1), offer(valid, -1, 1), offer(valid, 1, 1<<62), offer(valid, minDeltaBytes, 1), offer(valid, 0, 1),
	} {
		c := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
			body := content
			if strings.HasPrefix(r.URL.Path, wire.PathImageDelta) {
				body = text
			}
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(body))
		})
		base := imagesource.Base{Layer: layer("old", 0, minDeltaBytes), Open: func() (io.ReadCloser, error) {
			return io.NopCloser(strings.NewReader("o")), nil
		}}
		req := imagesource.Request{Layer: layer(content, 0, minDeltaBytes), Dir: t.TempDir(), Bases: []imagesource.Base{base}}
		if result, err := c.Fetch(t.Context(), req); err != nil || result.Plain {
			t.Errorf("offer %s: got %+v, %v", text, result, err)
		}
	}
}

func TestWrongAnswersAreNotStored(t *testing.T) {
	want := layer("right", 0, 5)
	c := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader("wrong"))
	})
	if _, err := c.Manifest(t.Context(), want.Image, want.Manifest); !errors.Is(err, errMismatch) {
		t.Errorf("as a manifest: %v", err)
	}
	req := imagesource.Request{Layer: want, Dir: t.TempDir()}
	if _, err := c.Fetch(t.Context(), req); !errors.Is(err, errMismatch) || (transfer{file: fileName(req, "blob")}).stored() > 0 {
		t.Errorf("accepted or kept as a layer: %v", err)
	}
}

func TestOnlyDigestsBecomeFileNames(t *testing.T) {
	c := clientOf(t, func(http.ResponseWriter, *http.Request) { t.Error("the hub was asked") })
	req := imagesource.Request{Layer: layer("a", 0, 1), Dir: t.TempDir()}
	req.Digest = "sha256:../escape"
	if _, err := c.Fetch(t.Context(), req); !errors.Is(err, imagesource.ErrNotFound) {
		t.Errorf("got %v", err)
	}
	if left, err := os.ReadDir(req.Dir); err != nil || len(left) > 0 {
		t.Errorf("files: %v, %v", left, err)
	}
}

func TestRangesFollowTheSpeed(t *testing.T) {
	for took, want := range map[time.Duration]int64{0: maxRangeBytes, 8 * time.Second: 32 << 20, time.Hour: minRangeBytes} {
		if got := nextRangeBytes(maxRangeBytes, took); got != want {
			t.Errorf("after a range of %s: %d bytes, want %d", took, got, want)
		}
	}
}

package imageserve_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imageserve"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/imagetest"
)

func (s *site) expectReceived(least, most int64) {
	s.t.Helper()
	if got := s.received(); got < least || got > most {
		s.t.Errorf("the site has received %d bytes, want %d to %d", got, least, most)
	}
}

func TestWholeImage(t *testing.T) {
	h := startHub(t)
	till := h.push("1", imagetest.Noise(1, 9*mib))
	h.assign("shop", till)
	s := h.connect("shop")
	for _, d := range []string{till.Image, till.Manifest} {
		if data, err := s.Manifest(t.Context(), till.Image, d); err != nil || wire.DigestOf(data) != wire.Digest(d) {
			t.Errorf("manifest %s: %v", d, err)
		}
	}
	req := s.request(till)
	var last [2]int64
	req.Progress = func(done, total int64) { last = [2]int64{done, total} }
	s.fetch(req, till, false)
	s.expectReceived(till.Size, till.Size*102/100)
	if last != [2]int64{till.Size, till.Size} {
		t.Errorf("the last progress is %v of a layer of %d bytes", last, till.Size)
	}
}

func TestAnotherSitesImageIsRefused(t *testing.T) {
	h := startHub(t)
	own, other := h.push("own", imagetest.Noise(1, 1000)), h.push("other", imagetest.Noise(2, 1000))
	h.assign("shop", own)
	h.assign("neighbour", other)
	neighbour := h.connect("neighbour")
	neighbour.fetch(neighbour.request(other), other, false) // so that the hub has cached the documents
	s, unassigned := h.connect("shop"), h.connect("new")
	chain := func(digests ...string) string { return strings.Join(digests, "/") }
	owned := chain(own.Image, own.Manifest, own.Digest)
	for name, row := range map[string]struct {
		path string
		want int
	}{
		"its own layer":                    {wire.PathImageBlob + owned, 200},
		"the other index":                  {wire.PathImageManifest + chain(other.Image, other.Image), 403},
		"the other manifest, by own index": {wire.PathImageManifest + chain(own.Image, other.Manifest), 403},
		"the other layer":                  {wire.PathImageBlob + chain(other.Image, other.Manifest, other.Digest), 403},
		"the other layer, by own index":    {wire.PathImageBlob + chain(own.Image, other.Manifest, other.Digest), 403},
		"the other layer, by own manifest": {wire.PathImageBlob + chain(own.Image, own.Manifest, other.Digest), 403},
		"a delta to the other layer":       {wire.PathImageDelta + chain(other.Image, other.Manifest, other.Digest, owned), 403},
		"the other layer as delta data":    {wire.PathImageDeltaData + chain(owned, owned, other.Digest), 404},
		"too few digests":                  {wire.PathImageBlob + own.Image, 404},
		"too many digests":                 {wire.PathImageDeltaData + chain(owned, owned, owned), 404},
		"no digest":                        {wire.PathImageBlob + chain(own.Image, own.Manifest, "latest"), 404},
	} {
		answer := checktest.Must(s.http.Get(channel.BaseURL + row.path))
		if check(t, answer.Body.Close()); answer.StatusCode != row.want {
			t.Errorf("%s: got %s, want %d", name, answer.Status, row.want)
		}
	}
	if _, err := unassigned.Manifest(t.Context(), own.Image, own.Image); !errors.Is(err, imagesource.ErrRefused) {
		t.Errorf("a site without a release: got %v", err)
	}
}

func TestDownloadStopsWhenTheReleaseIsTakenBack(t *testing.T) {
	h := startHub(t)
	till := h.push("1", imagetest.Noise(1, 12*mib))
	h.assign("shop", till)
	s := h.connect("shop")
	req := s.request(till)
	req.Progress = func(done, _ int64) {
		if done > 0 {
			h.assign("shop")
		}
	}
	if _, err := s.Fetch(t.Context(), req); !errors.Is(err, imagesource.ErrRefused) {
		t.Errorf("got %v, want ErrRefused", err)
	}
	s.expectReceived(8*mib, 9*mib)
}

func TestUplinkCutsLoseOnlyWhatWasInFlight(t *testing.T) {
	h := startHub(t)
	till := h.push("1", imagetest.Noise(1, 5*mib))
	h.assign("shop", till)
	s := h.connect("shop")
	for _, offset := range []int64{mib / 2, mib, 3*mib + mib/2} {
		s.fetchUntilCut(s.request(till), offset)
	}
	s.fetch(s.request(till), till, false)
	s.expectReceived(till.Size, till.Size*102/100+3*256<<10)
}

func TestPowerCutLosesOnlyWhatWasNotSynced(t *testing.T) {
	h := startHub(t)
	till := h.push("1", imagetest.Noise(1, 9*mib))
	h.assign("shop", till)
	s := h.connect("shop")
	// The disk after the cut: the file as it was named and sized while being written, with zeros after the last sync.
	before, after := s.request(till), s.request(till)
	after.Dir = t.TempDir()
	ctx, powerOff := context.WithCancel(t.Context())
	defer powerOff()
	before.Progress = func(done, _ int64) {
		if done > 5*mib+mib/2 && ctx.Err() == nil {
			name := checktest.Must(os.ReadDir(before.Dir))[0].Name()
			data := checktest.Must(os.ReadFile(filepath.Join(before.Dir, name)))
			clear(data[4*mib:])
			check(t, os.WriteFile(filepath.Join(after.Dir, name), data, 0o600))
			powerOff()
		}
	}
	if _, err := s.Fetch(ctx, before); err == nil {
		t.Fatal("the download has outlived the power cut")
	}
	restarted := h.connect("shop")
	restarted.fetch(after, till, false)
	restarted.expectReceived(5*mib, 5*mib*102/100)
}

// damage changes a byte of each file of the hub's store that matches a pattern and is larger than a record.
func (h *hub) damage(pattern string) {
	damaged := 0
	for _, file := range checktest.Must(filepath.Glob(filepath.Join(h.dir, pattern))) {
		if data := checktest.Must(os.ReadFile(file)); len(data) > 1000 {
			data[len(data)/2] ^= 1
			check(h.t, os.WriteFile(file, data, 0o600))
			damaged++
		}
	}
	if damaged == 0 {
		h.t.Fatalf("the store has no %s", pattern)
	}
}

func TestDamagedLayerAtTheHubIsNotDownloadedForever(t *testing.T) {
	h := startHub(t)
	till := h.push("1", imagetest.Noise(1, mib))
	h.assign("shop", till)
	h.damage("blobs/sha256/" + wire.Digest(till.Digest).Hex())
	s := h.connect("shop")
	for range 5 {
		if _, err := s.Fetch(t.Context(), s.request(till)); err == nil || !strings.Contains(err.Error(), "does not match its digest") {
			t.Fatalf("got %v", err)
		}
	}
	s.expectReceived(2*mib, 3*mib)
}

func TestUpstreamProblemsReachTheSite(t *testing.T) {
	for status, want := range map[int]error{
		401: imagestore.ErrUnauthorized, 429: imagestore.ErrRateLimited, 500: imagestore.ErrUnreachable, 404: imagestore.ErrNotFound,
	} {
		upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		defer upstream.Close()
		h := startHub(t, func(_ *imageserve.Config, store *imagestore.Config) {
			store.Upstreams = func(context.Context, string) (*imagestore.Upstream, error) {
				return &imagestore.Upstream{Client: upstream.Client(), PlainHTTP: true}, nil
			}
		})
		till := h.push("1", imagetest.Noise(1, 1000))
		till.reference = upstream.Listener.Addr().String() + "/till:1"
		check(t, os.Remove(filepath.Join(h.dir, "blobs/sha256", wire.Digest(till.Digest).Hex())))
		h.assign("shop", till)
		s := h.connect("shop")
		_, err := s.Fetch(t.Context(), s.request(till))
		if err == nil || !strings.Contains(err.Error(), want.Error()) || errors.Is(err, imagesource.ErrNotFound) != (status == 404) {
			t.Errorf("upstream answers %d: got %v", status, err)
		}
	}
}

func TestBudgetHoldsAndOtherTrafficPasses(t *testing.T) {
	h := startHub(t)
	first, second := h.push("1", imagetest.Noise(1, mib)), h.push("2", imagetest.Noise(2, mib))
	h.assign("shop", first, second)
	s := h.connect("shop")
	s.channel.Obey(wire.Welcome{BytesPerSecond: 16 << 10})
	var stored [2]atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for n, i := range []image{first, second} {
		req := s.request(i)
		req.Progress = func(done, _ int64) { stored[n].Store(done) }
		wg.Go(func() {
			if _, err := s.Fetch(t.Context(), req); err != nil {
				t.Error(err)
			}
		})
	}
	total := func() int64 { return stored[0].Load() + stored[1].Load() }
	eventually(t, "the download runs", func() bool { return total() > 16<<10 })
	for _, path := range []string{"/v1/control", wire.PathBlobs + "bundle"} {
		answer := checktest.Must(s.http.Get(channel.BaseURL + path))
		checktest.Must(io.Copy(io.Discard, answer.Body))
		check(t, answer.Body.Close())
	}
	if got := total(); got >= mib || float64(got) > time.Since(began).Seconds()*(16<<10) {
		t.Errorf("%d bytes were stored after %v, when the other requests had their answers", got, time.Since(began))
	}
	s.channel.Obey(wire.Welcome{})
	wg.Wait()
}

func TestBusyHubMakesSitesWait(t *testing.T) {
	h := startHub(t, func(cfg *imageserve.Config, _ *imagestore.Config) { cfg.AtOnce = 1 })
	till := h.push("1", imagetest.Noise(1, mib))
	h.assign("slow", till)
	h.assign("shop", till)
	slow, s := h.connect("slow"), h.connect("shop")
	path := channel.BaseURL + wire.PathImageBlob + till.Image + "/" + till.Manifest + "/" + till.Digest
	unread := checktest.Must(slow.http.Get(path))
	answer := checktest.Must(s.http.Get(path))
	if check(t, answer.Body.Close()); answer.StatusCode != http.StatusServiceUnavailable || answer.Header.Get("Retry-After") == "" {
		t.Fatalf("got %s, want 503 with Retry-After", answer.Status)
	}
	refused := s.received()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for s.received() < refused+200 && t.Context().Err() == nil {
			time.Sleep(time.Millisecond)
		}
		_ = unread.Body.Close() // an abandoned download must free its slot
	})
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second) // the channel resets an abandoned stream after 60
	defer cancel()
	if _, err := s.Fetch(ctx, s.request(till)); err != nil {
		t.Error(err)
	}
}

package imageserve_test

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/images/imageserve"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/imagetest"
)

// versions pushes two versions of an image, and assigns the second to the site "shop".
func (h *hub) versions(size int) (v1, v2 image) {
	v1 = h.push("1", imagetest.Noise(1, size))
	v2 = h.push("2", nextVersion(v1.plain, 2))
	h.assign("shop", v2)
	return v1, v2
}

func TestDeltasFromACompressedAndAPlainBase(t *testing.T) {
	h := startHub(t)
	v1, v2 := h.versions(5 * mib)
	unrelated := h.push("0", imagetest.Noise(9, 2*mib))
	s := h.connect("shop")
	s.fetch(s.request(v2, unrelated.heldAs(unrelated.blob), v1.heldAs(v1.blob)), v2, true)
	s.expectReceived(0, v2.Size*6/100)
	v3 := h.push("3", nextVersion(v2.plain, 3))
	h.assign("shop", v3)
	s.fetch(s.request(v3, v2.heldAs(v2.plain), v1.heldAs(v1.blob)), v3, true)
	s.expectReceived(0, 2*v2.Size*6/100)
}

func TestDeltaIsMadeOnceForAllSitesAndReplicas(t *testing.T) {
	h := startHub(t)
	v1, v2 := h.versions(3 * mib)
	var wg sync.WaitGroup
	for _, name := range []string{"a", "b", "c", "d"} {
		h.assign(name, v2)
		s := h.connect(name)
		wg.Go(func() {
			if result, err := s.Fetch(t.Context(), s.request(v2, v1.heldAs(v1.blob))); err != nil || !result.Plain {
				t.Errorf("site %s: got %+v, %v", name, result, err)
			}
		})
	}
	wg.Wait()
	replica := startHub(t, func(_ *imageserve.Config, store *imagestore.Config) { store.Dir = h.dir })
	replica.assign("e", v2)
	s := replica.connect("e")
	s.fetch(s.request(v2, v1.heldAs(v1.blob)), v2, true)
	if made := h.made.Load() + replica.made.Load(); made != 1 {
		t.Errorf("the delta was made %d times", made)
	}
}

func TestDeltaResumesAtAReplicaThatMakesItAgain(t *testing.T) {
	first, second := startHub(t), startHub(t)
	v1 := first.push("1", imagetest.Noise(1, 4*mib))
	v2 := first.push("2", append(imagetest.Noise(2, 2*mib), v1.plain[2*mib:]...))
	second.push("1", v1.plain)
	second.push("2", v2.plain)
	first.assign("shop", v2)
	second.assign("shop", v2)
	s := first.connect("shop")
	req := s.request(v2, v1.heldAs(v1.blob))
	s.fetchUntilCut(req, mib)
	moved := second.connect("shop")
	moved.fetch(req, v2, true)
	moved.expectReceived(mib/2, mib*105/100)
}

func TestWholeLayerIsTheFallback(t *testing.T) {
	for name, spoil := range map[string]func(h *hub, req *imagesource.Request, v1, v2 image){
		"the delta is corrupt": func(h *hub, req *imagesource.Request, _, v2 image) {
			h.assign("first", v2)
			h.connect("first").fetch(*req, v2, true)
			h.damage("derived/sha256/*/*")
		},
		"the base is corrupt": func(_ *hub, req *imagesource.Request, v1, _ image) {
			req.Bases[0] = v1.heldAs(nextVersion(v1.plain, 7))
		},
		"the base is truncated": func(_ *hub, req *imagesource.Request, v1, _ image) {
			req.Bases[0] = v1.heldAs(v1.blob[:mib/2])
		},
		"the result does not match the diffID": func(_ *hub, req *imagesource.Request, v1, _ image) { req.DiffID = v1.DiffID },
		"the site has no room for plain tars":  func(_ *hub, req *imagesource.Request, _, v2 image) { req.Space = v2.Size + 1000 },
		"the hub has lost the base": func(h *hub, _ *imagesource.Request, v1, _ image) {
			check(h.t, os.Remove(filepath.Join(h.dir, "blobs/sha256", v1.Digest[len("sha256:"):])))
		},
		"the hub never had the base": func(h *hub, req *imagesource.Request, _, _ image) {
			req.Bases[0] = startHub(h.t).push("1", imagetest.Noise(8, mib)).heldAs(nil)
		},
		"the hub cannot store the delta": func(h *hub, _ *imagesource.Request, _, _ image) {
			check(h.t, os.WriteFile(filepath.Join(h.dir, "derived"), nil, 0o600))
		},
		"the delta would not be smaller": func(h *hub, req *imagesource.Request, _, _ image) {
			unrelated := h.push("0", imagetest.Noise(9, mib))
			req.Bases[0] = unrelated.heldAs(unrelated.blob)
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := startHub(t)
			v1, v2 := h.versions(mib)
			s := h.connect("shop")
			req := s.request(v2, v1.heldAs(v1.blob))
			spoil(h, &req, v1, v2)
			s.fetch(req, v2, false)
			s.expectReceived(v2.Size, v2.Size*108/100)
		})
	}
}

func TestFailedDeltaIsNotRepeatedAfterACut(t *testing.T) {
	h := startHub(t)
	v1, v2 := h.versions(8 * mib)
	s := h.connect("shop")
	req := s.request(v2, v1.heldAs(v1.blob[:mib]))
	s.fetchUntilCut(req, mib)
	before := s.received()
	s.fetch(req, v2, false)
	s.expectReceived(0, before+(v2.Size-mib)*102/100)
}

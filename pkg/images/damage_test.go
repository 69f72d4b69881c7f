package images_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/imagetest"
)

func damagedPull(t *testing.T, s *site) {
	img, ref := oneLayer(77, mib), s.host+"/scanner:1"
	s.registry.Push("scanner:1", img)
	n, neighbour := s.nodes[1], s.nodes[2]
	for _, each := range []*node{n, neighbour} {
		_, err := each.pull(t, ref, "")
		must(t, err)
	}
	layer, file := img.Layers[0].Digest, n.unpacked(t, "file77")[0]
	reported := func() string { return fmt.Sprint(n.holder.DamagedUnused(), n.holder.Damaged()) }

	// The neighbour's copy is corrupt too, and the neighbour drops it.
	for _, path := range []string{n.blobFile(layer), neighbour.blobFile(layer), file} {
		must(t, os.Truncate(path, 100))
	}
	n.holder.Scrub(t.Context())
	if got := reported(); !strings.HasPrefix(got, "[image "+ref+" is damaged") || !strings.HasSuffix(got, "[]") {
		t.Errorf("reported as unused, and as needed: %s", got)
	}

	// A third node gets the same layer with another image.
	s.registry.Push("other:1", img)
	_, err := s.nodes[0].pull(t, s.host+"/other:1", "")
	must(t, err)
	n.holder.Scrub(t.Context())
	data, err := os.ReadFile(file)
	if err != nil || !bytes.Equal(data, imagetest.Noise(77, mib)) {
		t.Errorf("the unpacked file was not restored: %v", err)
	}
	lost, err := n.store.Lost(t.Context())
	must(t, err)
	if got := reported(); got != "[] []" || len(lost) > 0 {
		t.Errorf("after the repair: %s, and lost %v", got, lost)
	}
}

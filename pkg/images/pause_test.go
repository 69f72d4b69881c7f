package images_test

import (
	"os"
	"testing"

	"github.com/atollhq/atoll/internal/contract/staging"
)

func paused(t *testing.T, s *site) {
	img, shared := oneLayer(31, mib), oneLayer(32, mib)
	layer, leader := img.Layers[0].Digest, s.nodes[0].store
	must(t, os.MkdirAll(leader.Downloads(), 0o700))
	must(t, os.WriteFile(leader.Downloads()+"/"+layer.Encoded()+".partial", img.Blobs[layer][:mib/2], 0o600))
	use := s.hub.add("shared:1", shared)
	large, small := setOf("large", staging.Staging, s.hub.add("paused:1", img), use), setOf("small", staging.Staging, use)
	large.Paused, small.Paused = true, true
	s.stager.Want([]staging.Set{large, small, setOf("urgent", staging.Staging, use)})
	s.await(t, "urgent", complete)
	s.await(t, "small", complete) // a paused set that needs no download
	if p := s.await(t, "large", func(p staging.Progress) bool { return p.Paused }); p.Complete || p.Problem != nil {
		t.Errorf("the paused set: %+v", p)
	}
	wantOneCopy(t, s.hub.Sent(), shared.LayerBytes())

	s.hub.resumed.Store(0)
	large.Paused = false
	s.stager.Want([]staging.Set{large})
	if p := s.await(t, "large", complete); p.Paused || s.hub.resumed.Load() != mib/2 {
		t.Errorf("after the pause: %+v, resumed from %d bytes", p, s.hub.resumed.Load())
	}
}

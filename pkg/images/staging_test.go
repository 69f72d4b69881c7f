package images_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/imagetest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
)

const mib = 1 << 20

func TestSite(t *testing.T) {
	s := newSite(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T, *site)
	}{
		{"from the hub once, then as a plain tar, then released", fromHub},
		{"from a registry once", fromRegistry},
		{"a pod's own pull uses the neighbours", kubeletPulls},
		{"a dead node does not block and is filled later", deadNode},
		{"the leader relays what it cannot run", relay},
		{"a new leader takes over a partial download", takeOver},
		{"a paused set downloads nothing, and keeps its partial download", paused},
		{"a corrupt layer is replaced", corruptLayer},
		{"an image that no release names is repaired, or reported", damagedPull},
		{"images that cannot be staged", unusable},
		{"too little disk space", diskSpace},
		{"many small images with one base, beside one that fills the disk", manyImages},
		{"only members may read, and only servers assign", strangers},
	} {
		t.Run(step.name, func(t *testing.T) {
			s.hub.Sent()
			s.registry.Sent()
			step.run(t, s)
		})
	}
}

func oneLayer(seed byte, sizeBytes int, archs ...string) imagetest.Image {
	return imagetest.Build([]imagetest.Layer{{fmt.Sprint("file", seed): imagetest.Noise(seed, sizeBytes)}}, archs...)
}

func wantOneCopy(t *testing.T, sent, sizeBytes int64) {
	t.Helper()
	if sent < sizeBytes || sent > sizeBytes+16<<10 {
		t.Errorf("%d bytes crossed the uplink, want %d and a few documents", sent, sizeBytes)
	}
}

func wantPinned(t *testing.T, ref string, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		if img := n.image(t, ref); !img.GetPinned() {
			t.Errorf("%s has %s as %v, want it pinned", n.name, ref, img)
		}
	}
}

func fromHub(t *testing.T, s *site) {
	base := imagetest.Layer{"base": imagetest.Noise(1, 2*mib)}
	top := imagetest.Layer{"second": imagetest.Noise(3, mib)}
	first, second := imagetest.Build([]imagetest.Layer{base, {"first": imagetest.Noise(2, mib)}}), imagetest.Build([]imagetest.Layer{base, top})
	v1, v2 := s.hub.add("till:latest", first), s.hub.add("till:latest", second)

	s.stager.Want([]staging.Set{setOf("v1", staging.Staging, v1)})
	if p := s.await(t, "v1", complete); p.DoneBytes != first.LayerBytes() || p.TotalBytes != p.DoneBytes {
		t.Errorf("progress is %+v, want %d bytes done", p, first.LayerBytes())
	}
	wantOneCopy(t, s.hub.Sent(), first.LayerBytes())
	wantPinned(t, v1.Reference, s.nodes...)

	s.stager.Want([]staging.Set{setOf("v1", staging.Current, v1), setOf("v2", staging.Staging, v2)})
	s.await(t, "v2", complete)
	wantOneCopy(t, s.hub.Sent(), second.Layers[1].Size)
	wantPinned(t, v2.Reference, s.nodes...)
	for _, n := range s.nodes {
		if _, err := os.Stat(n.blobFile(digest.FromBytes(top.Tar()))); err != nil || len(n.unpacked(t, "second")) != 1 {
			t.Errorf("%s has not unpacked the plain tar: %v", n.name, err)
		}
		// hub.test does not exist, so these pulls are answered in the site.
		if id, err := n.pull(t, v2.Reference, ""); err != nil || id != n.image(t, v2.Reference).GetId() {
			t.Errorf("pull by digest on %s: %q, %v", n.name, id, err)
		}
		if id, err := n.pull(t, "hub.test/till", ""); err != nil || id != n.image(t, v1.Reference).GetId() {
			t.Errorf("the tag on %s is %q (%v), want the current release's image", n.name, id, err)
		}
	}

	s.stager.Want([]staging.Set{setOf("v2", staging.Current, v2)})
	eventually(t, "the first version is released and the tag has moved", func() error {
		for _, n := range s.nodes {
			if n.image(t, v1.Reference).GetPinned() || n.image(t, "hub.test/till").GetId() != n.image(t, v2.Reference).GetId() {
				return fmt.Errorf("not on %s", n.name)
			}
		}
		return nil
	})
}

func fromRegistry(t *testing.T, s *site) {
	img := oneLayer(4, 2*mib)
	s.registry.Push("private/scale:latest", img)
	secret := func(password string) corev1.Secret {
		return corev1.Secret{Data: map[string][]byte{"password": []byte(password)}}
	}
	ref := s.host + "/private/scale"
	s.stager.Want([]staging.Set{setOf("v", staging.Staging, staging.Image{Reference: ref, PullSecrets: []corev1.Secret{secret("old"), secret("hush")}})})
	s.await(t, "v", complete)
	wantOneCopy(t, s.registry.Sent(), img.LayerBytes())
	wantPinned(t, ref, s.nodes...)

	n := s.nodes[2]
	staged := n.image(t, ref).GetId()
	s.registry.SetSilent(true)
	if id, err := n.pull(t, ref, "hush"); err != nil || id != staged {
		t.Errorf("pull from a silent registry: %q, %v; want the staged image", id, err)
	}
	s.registry.SetSilent(false)
	s.registry.Push("private/scale:latest", oneLayer(5, mib))
	eventually(t, "a pull follows the tag, and the pin follows the pull", func() error {
		if id, err := n.pull(t, ref, "hush"); err != nil || id == staged || !n.image(t, ref).GetPinned() {
			return fmt.Errorf("pulled %q (%w), pinned: %t", id, err, n.image(t, ref).GetPinned())
		}
		return nil
	})
}

func kubeletPulls(t *testing.T, s *site) {
	img := oneLayer(6, 2*mib)
	s.registry.Push("private/adhoc:1", img)
	ref := s.host + "/private/adhoc:1"
	id, err := s.nodes[0].pull(t, ref, "hush")
	must(t, err)
	if _, err := s.nodes[1].pull(t, ref, "wrong"); err == nil || s.nodes[1].image(t, ref) != nil {
		t.Errorf("a pod without credentials got a neighbour's private image: %v", err)
	}
	if got, err := s.nodes[1].pull(t, ref, "hush"); err != nil || got != id {
		t.Errorf("pull with credentials: %q, %v", got, err)
	}
	s.registry.SetSilent(true)
	defer s.registry.SetSilent(false)
	if got, err := s.nodes[2].pull(t, ref, "hush"); err != nil || got != id || s.nodes[2].image(t, ref).GetPinned() {
		t.Errorf("pull from a silent registry: %q, %v; want the neighbours' image, not pinned", got, err)
	}
	wantOneCopy(t, s.registry.Sent(), img.LayerBytes())
}

func dead(n *corev1.Node) {
	n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}
}

func deadNode(t *testing.T, s *site) {
	revive := s.change(t, 2, dead)
	use := s.hub.add("menu:1", oneLayer(7, mib))
	s.stager.Want([]staging.Set{setOf("v", staging.Staging, use)})
	s.await(t, "v", complete)
	if s.nodes[2].image(t, use.Reference) != nil {
		t.Fatal("the dead node was staged")
	}
	s.hub.down.Store(true)
	defer s.hub.down.Store(false)
	revive()
	eventually(t, "the node is filled", func() error {
		if !s.nodes[2].image(t, use.Reference).GetPinned() {
			return errors.New("not yet")
		}
		return nil
	})
}

func relay(t *testing.T, s *site) {
	s.change(t, 0, func(n *corev1.Node) {
		n.Spec.Taints = []corev1.Taint{{Key: "servers-only", Effect: corev1.TaintEffectNoSchedule}}
	})
	s.change(t, 1, func(n *corev1.Node) {
		n.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeUnschedulable, Effect: corev1.TaintEffectNoSchedule}}
	})
	img := oneLayer(8, mib)
	use := s.hub.add("camera:1", img)
	use.Pod = &corev1.PodSpec{}
	s.stager.Want([]staging.Set{setOf("v", staging.Staging, use)})
	s.await(t, "v", complete)
	wantOneCopy(t, s.hub.Sent(), img.LayerBytes())
	wantPinned(t, use.Reference, s.nodes[1:]...)
	if files := s.nodes[0].unpacked(t, "file8"); len(files) > 0 {
		t.Errorf("the tainted leader has unpacked %v", files)
	}
}

func takeOver(t *testing.T, s *site) {
	img := oneLayer(15, mib)
	layer := img.Layers[0].Digest
	former := s.nodes[1].store
	must(t, os.MkdirAll(former.Downloads(), 0o700))
	must(t, os.WriteFile(former.Downloads()+"/"+layer.Encoded()+".partial", img.Blobs[layer][:mib/2], 0o600))
	s.stager.Want([]staging.Set{setOf("v", staging.Staging, s.hub.add("half:1", img))})
	s.await(t, "v", complete)
	if resumed := s.hub.resumed.Load(); resumed != mib/2 {
		t.Errorf("the source found %d bytes to resume from, want %d", resumed, mib/2)
	}
	for _, n := range s.nodes {
		if left, err := n.store.DownloadOf(layer); err == nil {
			t.Errorf("%s keeps %v", n.name, left)
		}
	}
}

func corruptLayer(t *testing.T, s *site) {
	img := oneLayer(9, mib)
	layer := img.Layers[0].Digest
	use := s.hub.add("label:1", img)
	use.Pod = &corev1.PodSpec{NodeName: "n1"}
	s.stager.Want([]staging.Set{setOf("v", staging.Staging, use)})
	s.await(t, "v", complete)

	// The only copy is corrupt when the neighbours first ask for it.
	must(t, os.WriteFile(s.nodes[0].blobFile(layer), make([]byte, img.Layers[0].Size), 0o600))
	use.Pod = nil
	s.stager.Want([]staging.Set{setOf("v", staging.Staging, use)})
	s.await(t, "v", complete)
	intact := func() error {
		for _, n := range s.nodes {
			if data, err := os.ReadFile(n.blobFile(layer)); err != nil || !bytes.Equal(data, img.Blobs[layer]) {
				return fmt.Errorf("not on %s: %w", n.name, err)
			}
		}
		return nil
	}
	eventually(t, "the layer is intact", intact)

	s.hub.down.Store(true)
	defer s.hub.down.Store(false)
	n := s.nodes[1]
	for name, damage := range map[string]func(string) error{"truncated": func(f string) error { return os.Truncate(f, 100) }, "deleted": os.Remove} {
		for _, d := range []digest.Digest{layer, img.Digest} {
			must(t, damage(n.blobFile(d)))
			n.holder.Scrub(t.Context())
			eventually(t, "the "+name+" blob is replaced", func() error {
				if data, err := os.ReadFile(n.blobFile(d)); err != nil || !bytes.Equal(data, img.Blobs[d]) {
					return fmt.Errorf("not yet: %w", err)
				}
				return nil
			})
		}
	}

	// What pods run is the unpacked file, not the blob.
	file := n.unpacked(t, "file9")[0]
	must(t, os.WriteFile(file, make([]byte, mib), 0o755))
	n.holder.Scrub(t.Context())
	if data, err := os.ReadFile(file); err != nil || !bytes.Equal(data, imagetest.Noise(9, mib)) {
		t.Errorf("the unpacked file was not restored: %v", err)
	}
}

func unusable(t *testing.T, s *site) {
	good := s.hub.add("good:1", oneLayer(10, mib))
	s.registry.Push("foreign:1", oneLayer(11, 100, "s390x"))
	absent := staging.Image{Reference: s.host + "/absent:1"}
	rows := []struct {
		name, want string
		image      staging.Image
		permanent  bool
	}{
		{"hub index", `no entry for linux/` + store.Arch + `, only ["linux/s390x"]`, s.hub.add("foreign:1", oneLayer(12, 100, "s390x")), true},
		{"registry index", "no entry for linux/" + store.Arch, staging.Image{Reference: s.host + "/foreign:1"}, true},
		{"hub lacks it", "the hub does not have", staging.Image{Reference: "hub.test/gone:1", Digest: digest.FromString("").String()}, true},
		{"bad name", "lowercase", staging.Image{Reference: "hub.test/Till"}, true},
		{"never", "imagePullPolicy is Never", staging.Image{Reference: "local/app:1", NeverPull: true}, false},
		{"no credentials", "the registry refuses", staging.Image{Reference: s.host + "/private/other:1"}, true},
		{"registry lacks it", "not found", absent, true},
	}
	absent.Optional = true
	sets := []staging.Set{setOf("good", staging.Staging, good, absent)}
	for _, row := range rows {
		sets = append(sets, setOf(row.name, staging.Staging, row.image))
	}
	s.stager.Want(sets)
	s.await(t, "good", complete)
	for _, row := range rows {
		p := s.await(t, row.name, func(p staging.Progress) bool { return troubled(p) && p.Permanent == row.permanent })
		if p.Complete || !strings.Contains(p.Problem.Error(), row.want) || remedy.Of(p.Problem) == "" {
			t.Errorf("%s: %+v, want %q and a remedy", row.name, p, row.want)
		}
	}

	s.registry.Push("private/other:1", oneLayer(16, 100))
	fixed := rows[5].image
	fixed.PullSecrets = []corev1.Secret{{Data: map[string][]byte{"password": []byte("hush")}}}
	s.stager.Want([]staging.Set{setOf("fixed", staging.Staging, fixed)})
	if p := s.await(t, "fixed", func(p staging.Progress) bool { return p.Complete || troubled(p) }); !p.Complete {
		t.Errorf("a release with the right credentials inherits the last one's failure: %+v", p)
	}

	s.stager.Want([]staging.Set{setOf("v", staging.Current, rows[4].image)})
	eventually(t, "the node and the leader say what is lacking", func() error {
		got := fmt.Sprint(s.nodes[1].holder.Problems(), s.stager.Problems())
		if !strings.Contains(got, "this node lacks image docker.io/local/app:1") || !strings.Contains(got, "node n3 lacks 1 of its 1") {
			return errors.New(got)
		}
		return nil
	})
}

func manyImages(t *testing.T, s *site) {
	base := imagetest.Layer{"shared": imagetest.Noise(20, mib/8)}
	var images []staging.Image
	for i := range byte(12) {
		img := imagetest.Build([]imagetest.Layer{base, {"own": imagetest.Noise(21+i, 1000)}})
		images = append(images, s.hub.add(fmt.Sprintf("app%d:1", i), img))
	}
	huge := s.hub.add("huge:1", imagetest.Build([]imagetest.Layer{{"huge": make([]byte, diskMiB*mib)}}))
	huge.Pod = &corev1.PodSpec{NodeName: s.nodes[1].name}
	s.stager.Want([]staging.Set{setOf("huge", staging.Staging, huge), setOf("small", staging.Staging, images...)})
	s.await(t, "huge", func(p staging.Progress) bool { return errors.Is(p.Problem, store.ErrNoSpace) })
	s.await(t, "small", complete)
	for _, img := range images {
		wantPinned(t, img.Reference, s.nodes...)
	}
	for _, n := range s.nodes {
		if shared, own := len(n.unpacked(t, "shared")), len(n.unpacked(t, "own")); shared != 1 || own != len(images) {
			t.Errorf("%s has unpacked %d bases and %d top layers, want 1 and %d", n.name, shared, own, len(images))
		}
	}
}

func diskSpace(t *testing.T, s *site) {
	n := s.nodes[2]
	filler := n.dir + "/filler"
	must(t, os.WriteFile(filler, make([]byte, n.store.Spare()-mib), 0o600))
	use := s.hub.add("model:1", oneLayer(13, 20*mib))
	s.stager.Want([]staging.Set{setOf("v", staging.Staging, use)})
	p := s.await(t, "v", troubled)
	if !errors.Is(p.Problem, store.ErrNoSpace) || p.Permanent || !strings.Contains(p.Problem.Error(), "on node n3: at least 41.9 MB") {
		t.Errorf("progress is %+v, want the node and the bytes", p)
	}
	wantOneCopy(t, s.hub.Sent(), 0)
	if files := n.unpacked(t, "first"); len(files) > 0 {
		t.Errorf("a released image was not removed to make room: %v", files)
	}
	must(t, os.Remove(filler))
	s.await(t, "v", complete)

	// Zeros shrink so much that only unpacking shows their size.
	zeros := s.hub.add("zeros:1", imagetest.Build([]imagetest.Layer{{"zeros": make([]byte, diskMiB*mib)}}))
	zeros.Pod = &corev1.PodSpec{NodeName: n.name}
	s.stager.Want([]staging.Set{setOf("v", staging.Current, use), setOf("zeros", staging.Staging, zeros)})
	s.await(t, "zeros", func(p staging.Progress) bool { return errors.Is(p.Problem, store.ErrNoSpace) })
	// containerd may still have the cancelled layer's file open, and the space is free only once it is closed.
	eventually(t, "the space is free again", func() error {
		if files := n.unpacked(t, "zeros"); len(files) > 0 || n.store.Spare() == 0 {
			return fmt.Errorf("the disk stays full: %v", files)
		}
		return nil
	})
	wantPinned(t, use.Reference, n)
}

func strangers(t *testing.T, s *site) {
	use := s.hub.add("secret:1", oneLayer(14, 100))
	s.stager.Want([]staging.Set{setOf("v", staging.Current, use)})
	s.await(t, "v", complete)
	name, _, err := store.ParseName(use.Reference)
	must(t, err)
	for _, row := range []struct {
		name, file string
		reads      bool
	}{
		{"a node", s.ca.issue(t, "node:n2", "nodes"), true},
		{"a removed node", s.ca.issue(t, "node:n9", "nodes"), false},
		{"a user with a node's name", s.ca.issue(t, "node:n2"), false},
		{"a node of another site", newAuthority(t).issue(t, "node:n2", "nodes"), false},
	} {
		client := s.client("n2", row.file)
		if _, err := client.Lookup(t.Context(), name); (err == nil) != row.reads {
			t.Errorf("%s reads: %v", row.name, err)
		}
		if _, err := client.Worker("n3").Assign(t.Context(), peer.Assignment{}); err == nil {
			t.Errorf("%s may assign", row.name)
		}
	}
}

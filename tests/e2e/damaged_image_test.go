package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func blobPath(d digest.Digest) string {
	return containerdDir + "io.containerd.content.v1.content/blobs/sha256/" + d.Encoded()
}

func (i probeImage) checkWhole(n *lab.Node) error {
	for d, want := range i.Blobs {
		data, err := n.ReadFile(blobPath(d))
		if err != nil || !bytes.Equal(data, want) {
			return errors.Join(fmt.Errorf("blob %s of %s is not whole", d, i.ref), err)
		}
	}
	return i.checkUnpacked(n)
}

// TestDamagedImages damages images that no release has staged, while atoll is stopped.
func TestDamagedImages(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := newImageSite(t)
	const nowhere = "absent.atoll.test"
	files, layer, documents := s.image(nowhere, "files"), s.image(nowhere, "layer"), s.image(nowhere, "documents")
	shared, pulled := s.image(nowhere, "shared"), s.image(s.registryHost, "pulled")
	s.importImage(t, files)
	s.preload(t, layer, "layer.tar")
	s.preload(t, documents, "documents.tar")
	s.registry.Push("pulled:1", pulled.Image)
	onNode(t, s.n1, "atoll", "ctr", "images", "pull", "--plain-http", pulled.ref)
	s.start(t, "shop", pod("pulled", pulled.ref))
	s.importImage(t, shared)
	powerUp(t, s.n2)
	_, err := s.n2.ExecInput(within(t, time.Minute, "the import"), shared.Archive(shared.ref), "atoll", "ctr", "images", "import", "-")
	must(t, err)

	must(t, s.n1.Stop(within(t, time.Minute, "stopping")))
	for _, img := range []probeImage{files, layer, shared, pulled} {
		file, err := img.unpackedFile(s.n1)
		must(t, err)
		must(t, os.Truncate(file, 0))
	}
	for _, img := range []probeImage{layer, shared, pulled} {
		must(t, s.n1.WriteFile(blobPath(img.Layers[0].Digest), make([]byte, img.Layers[0].Size), 0o444))
	}
	for d, data := range documents.Blobs {
		must(t, s.n1.WriteFile(blobPath(d), data[:len(data)/2], 0o444))
	}
	powerUp(t, s.n1)

	wantRepaired := func(t *testing.T, img probeImage) {
		eventually(t, 3*time.Minute, "the repair", func(context.Context) error { return img.checkWhole(s.n1) })
		s.wantPod(t, s.n1, img)
	}
	t.Run("an unpacked file, from its layer", func(t *testing.T) { wantRepaired(t, files) })
	t.Run("a layer, from the images directory", func(t *testing.T) { wantRepaired(t, layer) })
	t.Run("every blob, from the images directory", func(t *testing.T) { wantRepaired(t, documents) })
	t.Run("a layer, from a neighbour", func(t *testing.T) { wantRepaired(t, shared) })
	t.Run("without a source the status says what to do, also after a restart", func(t *testing.T) {
		fetch := "atoll ctr content fetch " + s.registryHost + "/pulled@" + pulled.Digest.String()
		reported := func(context.Context) error {
			out := strings.Join(strings.Fields(runOnNode(t, s.n1, "atoll", "status").out), " ")
			if !strings.Contains(out, "image "+pulled.ref+" is damaged") || !strings.Contains(out, fetch) {
				return errors.New(out)
			}
			t.Log(out)
			return nil
		}
		eventually(t, 3*time.Minute, "the report", reported)
		must(t, s.n1.Stop(within(t, time.Minute, "stopping")))
		powerUp(t, s.n1)
		eventually(t, 3*time.Minute, "the report after a restart", reported)
		onNode(t, s.n1, strings.Fields(strings.Replace(fetch, "fetch", "fetch --plain-http", 1))...)
		wantRepaired(t, pulled)
		healthy(t, s.n1)
	})
}

package preload_test

import (
	"path/filepath"
	"testing"

	containerd "github.com/containerd/containerd/v2/client"
)

func TestPulledImageStaysPinned(t *testing.T) {
	const name = "registry.atoll.test/till:latest"
	dir, stopContainerd, startContainerd := runContainerd(t, name)
	stopLoader := runUntilReady(t, loaderIn(dir), func() {})
	client, err := containerd.New(filepath.Join(dir, "c.sock"), containerd.WithDefaultNamespace("k8s.io"))
	must(t, err)
	t.Cleanup(func() { _ = client.Close() })

	// The last step of containerd's Pull is this update of all fields.
	pull := func() {
		img, err := client.ImageService().Get(t.Context(), name)
		must(t, err)
		img.Labels = map[string]string{"io.cri-containerd.image": "managed"}
		_, err = client.ImageService().Update(t.Context(), img)
		must(t, err)
	}
	labels := func() string {
		img, err := client.ImageService().Get(t.Context(), name)
		if err != nil {
			return err.Error()
		}
		return img.Labels["io.cri-containerd.image"] + " " + img.Labels["io.cri-containerd.pinned"]
	}
	pinned := func(labels string) bool { return labels == "managed pinned" }

	for range 3 {
		pull()
		until(t, "the pin after a pull", labels, pinned)
	}

	stopContainerd()
	startContainerd()
	until(t, "containerd's restart", labels, pinned)
	pull()
	until(t, "the pin after containerd's restart", labels, pinned)

	stopLoader()
	pull()
	runUntilReady(t, loaderIn(dir), func() {})
	until(t, "the pin after the node's restart", labels, pinned)
}

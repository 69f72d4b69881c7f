package layerfs_test

import (
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render/layerfs"
)

func TestLayers(t *testing.T) {
	l := layerfs.New(fstest.MapFS{"app/kept": {Data: []byte("base")}, "app/replaced": {Data: []byte("base")}})
	l.Mount("remote/repo", fstest.MapFS{"dir/kept": {Data: []byte("mount")}, "dir/replaced": {Data: []byte("mount")}})
	want := map[string]string{"app/kept": "base", "remote/repo/dir/kept": "mount"}
	for _, name := range []string{"app/replaced", "app/charts/new", "remote/repo/dir/replaced"} {
		l.Add(name, []byte("added"))
		want[name] = "added"
	}
	var names []string
	for name, content := range want {
		names = append(names, name)
		if got, err := fs.ReadFile(l, name); string(got) != content {
			t.Errorf("%s: got %q, %v, want %s", name, got, err, content)
		}
	}
	if err := fstest.TestFS(l, names...); err != nil {
		t.Error(err)
	}
}

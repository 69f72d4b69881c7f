package media

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	for want, change := range map[string]func(*Image){
		"<nil>":            func(*Image) {},
		"exists":           func(i *Image) { i.Output = t.TempDir() },
		"mirror":           func(i *Image) { i.Mirror = "https://ann:secret@mirror.example" },
		"Debian release":   func(i *Image) { i.Release = "sid" },
		"choice of kernel": func(i *Image) { i.Kernel = "6.12" },
		"Debian package":   func(i *Image) { i.Packages = []string{"--purge"} },
		"kernel argument":  func(i *Image) { i.KernelArgs = []string{"a;b"} },
	} {
		image := Image{
			Output: filepath.Join(t.TempDir(), "image"), Mirror: "http://mirror.example/debian", SecurityMirror: "https://mirror.example",
			Release: "13", Kernel: "backports", Packages: []string{"g++"}, KernelArgs: []string{"console=ttyS0,115200"},
		}
		change(&image)
		if got := fmt.Sprint(image.Check()); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// Sparse files stand in for the disks.
func TestInstallerChoosesOnlyEmptyDisks(t *testing.T) {
	const size = 32 << 30
	dir := t.TempDir()
	disk := func(name string, size, offset int64, content []byte) string {
		f, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.WriteAt(content, offset)
		if err = errors.Join(err, f.Truncate(size), f.Close()); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintln(f.Name(), size)
	}
	empty, data := disk("empty", size, 0, nil), []byte{1}
	for _, row := range []struct{ disks, want string }{
		{empty + disk("large", 2*size, 0, nil), "install large"},
		{disk("flash", size, 0, bytes.Repeat([]byte{0xff}, 16<<20)), "install flash"},
		{empty + disk("mbr", size, 510, data), "refuse The disk mbr has data"},
		{disk("no-table", size, 1<<20+1080, data), "refuse The disk no-table has data"},
		{disk("middle", size, size/2, data), "refuse The disk middle has data"},
		{disk("raid", size, size-4096, data), "refuse The disk raid has data"},
		{fmt.Sprintln(dir+"/unreadable", size), "refuse The disk unreadable has data"},
		{disk("small", size/2, 0, nil), "refuse There is no internal disk"},
		{"", "refuse There is no internal disk"},
	} {
		cmd := exec.Command("bash", "files/install-disk", "choose")
		cmd.Stdin = strings.NewReader(row.disks)
		if out, err := cmd.Output(); err != nil || !strings.HasPrefix(strings.ReplaceAll(string(out), dir+"/", ""), row.want) {
			t.Errorf("got %q, %v; want %q", out, err, row.want)
		}
	}
}

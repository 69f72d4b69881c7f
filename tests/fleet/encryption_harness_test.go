package fleet_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/tests/lab"
)

// readableOnDisk returns the names of the markers that the node's raw storage holds.
func readableOnDisk(t *testing.T, n *lab.Node, markers map[string]string) []string {
	t.Helper()
	_, err := n.Exec(t.Context(), "sync", "-f", "/var")
	noError(t, err)
	found := map[string]bool{}
	image, root := n.Storage()
	noError(t, searchSparseFile(image, markers, found))
	noError(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		return searchSparseFile(path, markers, found)
	}))
	return slices.Sorted(maps.Keys(found))
}

func searchSparseFile(path string, markers map[string]string, found map[string]bool) error {
	const step, overlap = 1 << 20, 4 << 10
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	chunk := make([]byte, step+overlap)
	for at := int64(0); ; at += step {
		if at, err = file.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return nil
		} else if err != nil {
			return err
		}
		n, err := file.ReadAt(chunk, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		for name, text := range markers {
			if !found[name] && bytes.Contains(chunk[:n], []byte(text)) {
				found[name] = true
			}
		}
	}
}

// awaitNodeOutput waits until a script on a node prints something that matches, whatever its exit code.
func awaitNodeOutput(t *testing.T, n *lab.Node, script, pattern string) {
	t.Helper()
	eventually(t, 2*time.Minute, fmt.Sprintf("%q on %s", pattern, n.Name()), func() error {
		out, err := n.Exec(t.Context(), "sh", "-c", "exec 2>&1; "+script)
		if !regexp.MustCompile(pattern).MatchString(out) {
			return errors.Join(errors.New(out), err)
		}
		t.Logf("%s %s: %.80s\n%.700s", time.Now().UTC().Format(time.TimeOnly), n.Name(), script, out)
		return nil
	})
}

// awaitUnlocked waits until the node is unlocked, and checks what its log gives as the means.
func awaitUnlocked(t *testing.T, n *lab.Node, with string) {
	t.Helper()
	awaitNodeOutput(t, n, "atoll status | head -n 1", "this node (works|is running|is not healthy)")
	log, err := n.Logs()
	noError(t, err)
	lines := regexp.MustCompile(`the disk is unlocked.*`).FindAllString(log, -1)
	if len(lines) == 0 || !regexp.MustCompile(`with="`+with+`"`).MatchString(lines[len(lines)-1]) {
		t.Errorf("%s was not unlocked with %s: %q", n.Name(), with, lines)
	}
}

const diskModes = `atoll kubectl get nodes -o 'jsonpath={.items[*].metadata.annotations.atoll\.dev/disk-encryption}'`

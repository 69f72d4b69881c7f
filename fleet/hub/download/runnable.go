package download

import (
	"bytes"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
)

// errForeign marks a file that is no build of atoll. A ClusterVersion may name one by its checksum, such as a wrapper:
// a site tries an upgrade on one node, and goes back. A new node has nothing to go back to.
var errForeign = errors.New("it is not a build of atoll")

// checkRunnable says why a file cannot run a node. The file is only read, because it may be for another architecture.
func checkRunnable(file io.ReaderAt, arch string) error {
	info, err := buildinfo.Read(file)
	if err != nil {
		return errForeign
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	switch command := path.Base(info.Path); {
	case settings["GOOS"] != "linux" || (arch != "" && settings["GOARCH"] != arch):
		return fmt.Errorf("it was built for %s/%s", settings["GOOS"], settings["GOARCH"])
	case slices.Contains([]string{"atoll-client", "atoll-agent", "atoll-demo"}, command):
		return fmt.Errorf("it is %s", command)
	case command == "selfextract": // scripts/build packs only complete binaries
		return nil
	case command != "atoll":
		return errForeign
	}
	// An embed.FS keeps the names of its files. This one, of pkg/runtime/bundle, is in every release.
	found, err := contains(file, []byte(path.Join("payload", settings["GOARCH"], "bundle.tar.zst")))
	if err == nil && !found {
		err = errors.New("it was built without runc and the other bundled programs, as by a plain `go build`")
	}
	return err
}

const searchBytes = 1 << 20

func contains(file io.ReaderAt, text []byte) (bool, error) {
	window := make([]byte, searchBytes+len(text))
	for offset := int64(0); ; offset += searchBytes {
		n, err := file.ReadAt(window, offset)
		switch {
		case bytes.Contains(window[:n], text):
			return true, nil
		case errors.Is(err, io.EOF):
			return false, nil
		case err != nil:
			return false, err
		}
	}
}

package hub

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"

	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/scripts"
)

// A new box needs nothing but the hub: the installer, the program and its checksum come from here. The installer names this hub as the one
// to enrol with, and leaves on the box the authority by which the hub is known from then on.

var (
	programName = regexp.MustCompile(`^atoll-linux-(amd64|arm64)$`)
	sumName     = regexp.MustCompile(`^sha256sum-(amd64|arm64)\.txt$`)
)

// binaries finds the programs that are offered.
type binaries struct {
	dir string

	mu   sync.Mutex
	sums map[string]sum // by path
}

type sum struct {
	size    int64
	changed int64
	hex     string
}

// path returns the file of an architecture.
func (b *binaries) path(arch string) (string, error) {
	if b.dir != "" {
		path := filepath.Join(b.dir, "atoll-linux-"+arch)
		if _, err := os.Stat(path); err != nil {
			return "", remedy.Wrap(fmt.Errorf("this hub has no program for %s", arch), "put atoll-linux-%s into %s, the folder of --binaries", arch, b.dir)
		}
		return path, nil
	}
	if arch != runtime.GOARCH {
		return "", remedy.Wrap(fmt.Errorf("this hub has no program for %s", arch), "give the hub a folder with atoll-linux-%s: --binaries", arch)
	}
	return os.Executable()
}

// sha256 returns the checksum of a file; it is computed once for each form of the file.
func (b *binaries) sha256(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if s, ok := b.sums[path]; ok && s.size == info.Size() && s.changed == info.ModTime().UnixNano() {
		return s.hex, nil
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, f); err != nil {
		return "", err
	}
	s := sum{info.Size(), info.ModTime().UnixNano(), hex.EncodeToString(hash.Sum(nil))}
	b.sums[path] = s
	return s.hex, nil
}

func (p *parts) installRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /install.sh", func(w http.ResponseWriter, r *http.Request) {
		roots, err := p.hub.roots()
		if err != nil {
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
			return
		}
		w.Header().Set("Content-Type", "text/x-shellscript; charset=utf-8")
		_, _ = io.WriteString(w, installScript(p.hub.URL(), string(roots)))
	})
	mux.HandleFunc("GET /ca.crt", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/x-pem-file")
		http.ServeFile(w, r, p.hub.paths.ServerCA.Cert)
	})
	mux.HandleFunc("GET /bin/{name}", func(w http.ResponseWriter, r *http.Request) {
		name := programName.FindStringSubmatch(r.PathValue("name"))
		wantsSum := name == nil
		if wantsSum {
			name = sumName.FindStringSubmatch(r.PathValue("name"))
		}
		if name == nil {
			httpjson.WriteProblem(w, http.StatusNotFound, remedy.Wrap(errors.New("there is no such program"), "ask for /bin/atoll-linux-amd64 or /bin/atoll-linux-arm64"))
			return
		}
		path, err := p.binaries.path(name[1])
		if err != nil {
			httpjson.WriteProblem(w, http.StatusNotFound, err)
			return
		}
		hash, err := p.binaries.sha256(path)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
			return
		}
		if wantsSum {
			fmt.Fprintf(w, "%s  atoll-linux-%s\n", hash, name[1])
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("ETag", `"`+hash+`"`)
		http.ServeFile(w, r, path)
	})
}

// enrolHere makes the installer name this hub. The box knows it by its own authority alone, unless the machine vouches for it anyway: then the certificate
// is perhaps that of a balancer, and the next one is from wherever the balancer gets it.
const enrolHere = `default_url="%[1]s/bin"
if [ -z "${ATOLL_HUB:-}" ]; then
    ATOLL_HUB=%[1]s
    if command -v curl >/dev/null 2>&1 && curl -sf --max-time 20 -o /dev/null "$ATOLL_HUB/ca.crt"; then
        : "${ATOLL_HUB_CA_FILE=}"
    else
        : "${ATOLL_HUB_CA_FILE=/etc/atoll/hub-ca.crt}"
    fi
    export ATOLL_HUB ATOLL_HUB_CA_FILE
fi`

// installScript is the installer that fetches from this hub, which it knows by the hub's authority, and makes the box enrol with it.
func installScript(hub, roots string) string {
	return strings.NewReplacer(
		`default_url=""`, fmt.Sprintf(enrolHere, hub),
		`default_ca=""`, "default_ca='"+strings.TrimSpace(roots)+"'",
	).Replace(scripts.Installer)
}

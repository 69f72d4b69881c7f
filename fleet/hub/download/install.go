package download

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/scripts"
)

var (
	binaryName   = regexp.MustCompile(`^atoll-linux-(amd64|arm64)$`)
	checksumName = regexp.MustCompile(`^sha256sum-(amd64|arm64)\.txt$`)
)

// Hub tells the installer where to enrol and whom to trust.
type Hub struct {
	URL    string
	CAFile string                 // the hub's own CA certificate
	Roots  func() ([]byte, error) // every CA that sites trust for the hub, in PEM
}

// Routes returns /install.sh, /ca.crt, /bin/ and the agent's image below /v2/.
func (b *Binaries) Routes(hub Hub) []route.Route {
	agent := &agentServer{binaries: b, hubURL: hub.URL}
	return append([]route.Route{{
		Pattern: "GET /install.sh", Summary: "Download the installer, set to enrol with this hub",
		Caller: route.Anyone(), Handler: route.Raw(hub.serveInstaller),
	}, {
		Pattern: "GET /ca.crt", Summary: "Download the hub's CA certificate",
		Caller: route.Anyone(), Handler: route.Raw(hub.serveCA),
	}, {
		Pattern: "GET /bin/{name}", Summary: "Download a binary or its checksum",
		Caller: route.Anyone(), Handler: route.Raw(b.serveBinary),
	}}, agent.routes()...)
}

func (hub Hub) serveInstaller(w http.ResponseWriter, r *http.Request) {
	roots, err := hub.Roots()
	if err != nil {
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		return
	}
	w.Header().Set("Content-Type", "text/x-shellscript; charset=utf-8")
	_, _ = io.WriteString(w, installScript(hub.URL, string(roots)))
}

func (hub Hub) serveCA(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/x-pem-file")
	http.ServeFile(w, r, hub.CAFile)
}

func (b *Binaries) serveBinary(w http.ResponseWriter, r *http.Request) {
	name := binaryName.FindStringSubmatch(r.PathValue("name"))
	wantsChecksum := name == nil
	if wantsChecksum {
		name = checksumName.FindStringSubmatch(r.PathValue("name"))
	}
	if name == nil {
		httpjson.WriteProblem(w, http.StatusNotFound, remedy.Wrap(errors.New("there is no such program"), "ask for /bin/atoll-linux-amd64 or /bin/atoll-linux-arm64"))
		return
	}
	path, err := b.path(name[1])
	if err != nil {
		httpjson.WriteProblem(w, http.StatusNotFound, err)
		return
	}
	file, err := b.inspect(path)
	if err != nil {
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		return
	}
	if file.unfit != nil {
		httpjson.WriteProblem(w, http.StatusNotFound, remedy.Wrap(
			fmt.Errorf("this hub's binary for %s cannot run a node: %w", name[1], file.unfit),
			"build atoll-linux-%s with `make dist`, and put it into the directory of the hub's --binaries", name[1]))
		return
	}
	if wantsChecksum {
		fmt.Fprintf(w, "%s  atoll-linux-%s\n", file.hex, name[1])
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("ETag", `"`+file.hex+`"`)
	http.ServeFile(w, r, path)
}

// enrolHere makes the installer enrol with this hub. The node pins the hub's CA unless the machine already trusts the
// certificate: that one may belong to a load balancer, whose next certificate can come from any public CA.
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

// installScript returns the installer, set to download from this hub, trust its CAs and enrol with it.
func installScript(hub, roots string) string {
	return strings.NewReplacer(
		`default_url=""`, fmt.Sprintf(enrolHere, hub),
		`default_ca=""`, "default_ca='"+strings.TrimSpace(roots)+"'",
	).Replace(scripts.Installer)
}

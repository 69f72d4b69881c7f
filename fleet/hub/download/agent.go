package download

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/remedy"
)

// agentRepository is read without credentials, as /bin/ is: a cluster pulls the agent before it has an identity.
const agentRepository = "atoll/fleet-agent"

var errNoAgent = errors.New("this hub has no agent for adopted clusters")

// agentServer serves the image of the agent for adopted clusters. It builds the image at the first request.
type agentServer struct {
	binaries *Binaries
	hubURL   string

	mu    sync.Mutex
	tag   string
	image *agentImage
}

func (a *agentServer) routes() []route.Route {
	return []route.Route{{
		Pattern: "GET " + hubapi.PathAgentImage, Summary: "Describe the agent's image for adopted clusters",
		Caller: route.Anyone(), Handler: route.Raw(a.describe),
	}, {
		Pattern: "GET " + hubapi.PathAgentArchive, Summary: "Download the agent's image as an archive",
		Caller: route.Anyone(), Handler: route.Raw(a.serveArchive),
	}, {
		Pattern: "GET /v2/" + agentRepository + "/manifests/{name}",
		Summary: "Pull a manifest of the agent's image",
		Caller:  route.Anyone(), Handler: route.Raw(a.serveBlob),
	}, {
		Pattern: "GET /v2/" + agentRepository + "/blobs/{name}", Summary: "Pull a blob of the agent's image",
		Caller: route.Anyone(), Handler: route.Raw(a.serveBlob),
	}}
}

// find returns the agent's binaries in --binaries or next to the hub's own binary, and a tag that changes with them.
func (a *agentServer) find() (found []agentBinary, tag string, err error) {
	own, err := os.Executable()
	if err != nil {
		return nil, "", err
	}
	dirs := slices.DeleteFunc([]string{a.binaries.dir, filepath.Dir(own)}, func(dir string) bool { return dir == "" })
	var sums []byte
	for _, arch := range []string{"amd64", "arm64"} {
		for _, dir := range dirs {
			path := filepath.Join(dir, "atoll-agent-linux-"+arch)
			sum, err := a.binaries.sha256(path)
			if errors.Is(err, os.ErrNotExist) {
				continue
			}
			if err != nil {
				return nil, "", err
			}
			found, sums = append(found, agentBinary{arch, path}), append(sums, sum...)
			break
		}
	}
	if len(found) == 0 {
		return nil, "", remedy.Wrap(errNoAgent,
			"put atoll-agent-linux-amd64 or -arm64 of the hub's release into %s on the hub's machine; the hub needs no restart", dirs[0])
	}
	return found, wire.DigestOf(sums).Short(), nil
}

func (a *agentServer) current() (image *agentImage, tag string, err error) {
	binaries, tag, err := a.find()
	if err != nil {
		return nil, "", err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.tag != tag {
		if image, err = buildAgentImage(binaries); err != nil {
			return nil, "", err
		}
		a.image, a.tag = image, tag
	}
	return a.image, tag, nil
}

func (a *agentServer) reference(tag string) string {
	host := a.hubURL
	if u, err := url.Parse(a.hubURL); err == nil {
		host = u.Host
	}
	if !strings.ContainsAny(host, ".:") { // runtimes would take it for a user of Docker Hub
		host += ":443"
	}
	return fmt.Sprintf("%s/%s:%s", host, agentRepository, tag)
}

// describe also answers without an agent, because a cluster that has its image from elsewhere needs the hub's URL.
func (a *agentServer) describe(w http.ResponseWriter, _ *http.Request) {
	out := hubapi.AgentImage{Hub: a.hubURL}
	binaries, tag, err := a.find()
	switch {
	case errors.Is(err, errNoAgent):
		out.Remedy = remedy.Of(err)
	case err != nil:
		refuseAgent(w, err)
		return
	default:
		out.Reference = a.reference(tag)
	}
	for _, b := range binaries {
		out.Architectures = append(out.Architectures, b.arch)
	}
	httpjson.Write(w, http.StatusOK, out)
}

func (a *agentServer) serveArchive(w http.ResponseWriter, _ *http.Request) {
	image, tag, err := a.current()
	if err != nil {
		refuseAgent(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/x-tar")
	if image.writeArchive(w, a.reference(tag)) != nil {
		panic(http.ErrAbortHandler) // so that the client does not take a part for the whole
	}
}

// serveBlob answers every tag with the current image. A tag only makes nodes pull again; after an upgrade of the hub, a
// new node of a cluster that still names the old tag must get an agent too.
func (a *agentServer) serveBlob(w http.ResponseWriter, r *http.Request) {
	image, _, err := a.current()
	if err != nil {
		refuseAgent(w, err)
		return
	}
	name := r.PathValue("name")
	if !strings.Contains(name, ":") && strings.Contains(r.Pattern, "/manifests/") {
		name = image.index.Digest.String()
	}
	i := slices.IndexFunc(image.blobs, func(b blob) bool { return b.Digest.String() == name })
	if i < 0 {
		http.NotFound(w, r)
		return
	}
	b := image.blobs[i]
	w.Header().Set("Content-Type", b.MediaType)
	w.Header().Set("Docker-Content-Digest", name)
	w.Header().Set("ETag", `"`+name+`"`)
	http.ServeContent(w, r, "", time.Time{}, b.open())
}

func refuseAgent(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	if errors.Is(err, errNoAgent) {
		status = http.StatusNotFound
	}
	httpjson.WriteProblem(w, status, err)
}

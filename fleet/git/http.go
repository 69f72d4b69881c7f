package git

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
)

const (
	uploadPack  = "git-upload-pack"
	receivePack = "git-receive-pack"
	agent       = "agent=atoll"

	receiveCapabilities = "report-status delete-refs side-band-64k quiet atomic ofs-delta no-thin push-options object-format=sha1 " + agent
	uploadCapabilities  = "multi_ack_detailed side-band-64k ofs-delta shallow deepen-relative deepen-since deepen-not no-progress " +
		"include-tag allow-tip-sha1-in-want allow-reachable-sha1-in-want object-format=sha1 " + agent
)

// ServeHTTP serves /git/NAME and /git/NAME.git.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name, what, ok := splitPath(r.URL.Path)
	service := what
	if what == "info/refs" {
		service = r.URL.Query().Get("service")
	}
	get := what == "info/refs"
	switch {
	case strings.HasSuffix(r.URL.Path, "/info/lfs/objects/batch"):
		refuseLFS(w)
		return
	case !ok || service != uploadPack && service != receivePack:
		http.Error(w, "this is a git repository: use git clone or git push", http.StatusNotFound)
		return
	case get && r.Method != http.MethodGet || !get && r.Method != http.MethodPost:
		w.Header().Set("Allow", map[bool]string{true: "GET", false: "POST"}[get])
		http.Error(w, "wrong method", http.StatusMethodNotAllowed)
		return
	}
	user, err := s.authorize(r, name, service == receivePack)
	if err != nil {
		s.refuse(w, err)
		return
	}
	repo, err := s.open(name)
	if err != nil {
		s.refuse(w, err)
		return
	}
	w.Header().Set("Cache-Control", "no-cache, max-age=0, must-revalidate")
	if get {
		s.advertise(w, repo, service)
		return
	}
	if r.Header.Get("Content-Type") != "application/x-"+service+"-request" {
		http.Error(w, "not a request of git", http.StatusUnsupportedMediaType)
		return
	}
	body, err := s.body(r, service)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/x-"+service+"-result")
	// Git reads the answer only when it has sent all; what the terminal should show at once must not wait for that either.
	if service == receivePack {
		s.receive(w, r, name, user, body)
	} else {
		s.upload(w, r, name, body)
	}
}

func splitPath(p string) (name, what string, ok bool) {
	rest, ok := strings.CutPrefix(path.Clean(p), "/git/")
	if !ok {
		return "", "", false
	}
	name, what, ok = strings.Cut(rest, "/")
	name = strings.TrimSuffix(name, ".git")
	return name, what, ok && repoName.MatchString(name)
}

func (s *Server) authorize(r *http.Request, name string, write bool) (string, error) {
	if s.cfg.Authorize == nil {
		return "", nil
	}
	return s.cfg.Authorize(r, name, write)
}

func (s *Server) refuse(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, ErrUnauthenticated):
		w.Header().Set("WWW-Authenticate", `Basic realm="atoll"`)
		http.Error(w, "log in with your name and a token as password", http.StatusUnauthorized)
	case errors.Is(err, ErrForbidden):
		http.Error(w, "you may not do this with this repository; `atoll fleet whoami` shows your roles", http.StatusForbidden)
	case errors.Is(err, ErrNoRepository):
		http.Error(w, "there is no such repository", http.StatusNotFound)
	default:
		s.cfg.Log.Error("git request failed", "err", err)
		http.Error(w, "the hub could not do it; its log says why", http.StatusInternalServerError)
	}
}

// maxNegotiation bounds what a fetch may send: lists of hashes.
const maxNegotiation = 16 << 20

func (s *Server) body(r *http.Request, service string) (io.Reader, error) {
	limit := int64(maxNegotiation)
	if service == receivePack {
		limit = s.cfg.Limits.PackBytes + maxNegotiation
	}
	var body io.Reader = r.Body
	if r.Header.Get("Content-Encoding") == "gzip" {
		unzipped, err := gzip.NewReader(bufio.NewReader(io.LimitReader(r.Body, limit)))
		if err != nil {
			return nil, errors.New("not gzip")
		}
		body = unzipped
	}
	return io.LimitReader(body, limit), nil
}

// advertise lists the refs.
func (s *Server) advertise(w http.ResponseWriter, repo *repository, service string) {
	w.Header().Set("Content-Type", "application/x-"+service+"-advertisement")
	p := &packetWriter{w: w}
	p.line("# service=%s", service)
	p.flush()
	caps := receiveCapabilities
	var lines []string
	var peeled map[plumbing.Hash]plumbing.Hash
	if service == uploadPack {
		caps, peeled = uploadCapabilities, repo.peeledTags()
		if hash, ok := repo.refs[DefaultBranch]; ok {
			caps += " symref=HEAD:" + DefaultBranch
			lines = append(lines, hash.String()+" HEAD")
		}
	}
	for _, name := range repo.publicRefs() {
		hash := repo.refs[name]
		lines = append(lines, hash.String()+" "+name)
		if target, ok := peeled[hash]; ok && target != hash && strings.HasPrefix(name, "refs/tags/") {
			lines = append(lines, target.String()+" "+name+"^{}")
		}
	}
	if len(lines) == 0 {
		lines = []string{plumbing.ZeroHash.String() + " capabilities^{}"}
	}
	for _, commit := range shallowCommits(repo.refs) {
		lines = append(lines, "shallow "+commit.String())
	}
	for i, line := range lines {
		if i == 0 {
			line += "\x00" + caps
		}
		p.line("%s", line)
	}
	p.flush()
}

// errorPacket is how git is told that a request failed as a whole.
func errorPacket(w io.Writer, format string, args ...any) {
	p := &packetWriter{w: w}
	p.raw(fmt.Appendf(nil, "ERR "+format, args...))
}

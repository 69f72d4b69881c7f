// Package imageserve sends images to sites over their channels, on every replica.
//
// A site gets only what its desired state and its runs name. Every request is checked, and sites ask for layers in
// ranges, so a download stops soon after its release is taken back. Layers are streamed from the image store, to a
// bounded number of sites at once. Deltas are made on first request, one at a time, and kept in the image store.
package imageserve

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
)

// Prefix starts the paths that a Server answers.
const Prefix = wire.PathBlobs + "images/"

const (
	defaultAtOnce = 512 // about 100 KiB each
	// stallTimeout frees the slot of a site that has stopped reading. A site reads in bursts of 128 KiB, so this suits
	// budgets down to 500 bytes a second.
	stallTimeout = 5 * time.Minute
)

// Config is what a Server needs.
type Config struct {
	// Desired returns a site's desired state, or nil if the site has none.
	Desired func(ctx context.Context, site string) (*wire.Desired, error)
	// Other returns the reference of an image that a site may read outside its releases, or "". Other may be nil.
	Other      func(ctx context.Context, site string, image digest.Digest) (string, error)
	ReadBundle func(wire.Digest) ([]byte, error)
	Images     imagestore.Reader
	Derived    imagestore.Derived
	Scratch    func() (imagestore.Scratch, error) // for one unpacked layer and one delta while the delta is made
	AtOnce     int                                // requests that are served at once; 0 means 512
	Log        *slog.Logger
}

// Server answers sites' requests for images. Deltas are made only while Run is running.
type Server struct {
	cfg    Config
	access *access
	deltas *deltas
	slots  chan struct{}
}

// New returns a server that has opened nothing.
func New(cfg Config) *Server {
	if cfg.AtOnce == 0 {
		cfg.AtOnce = defaultAtOnce
	}
	return &Server{cfg: cfg, access: &access{cfg: cfg}, deltas: newDeltas(cfg), slots: make(chan struct{}, cfg.AtOnce)}
}

// Run makes the deltas that sites ask for, until ctx ends.
func (s *Server) Run(ctx context.Context, ready func()) error {
	ready()
	s.deltas.run(ctx)
	return nil
}

var (
	errBadPath = errors.New("no such path")
	errBusy    = errors.New("the hub is busy sending images to other sites")
)

// Serve answers one request of an authenticated site.
func (s *Server) Serve(w http.ResponseWriter, r *http.Request, site string) {
	err := errBusy
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
		err = s.serve(w, r, site)
	default:
	}
	if err != nil && r.Context().Err() == nil {
		s.writeError(w, site, err)
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request, site string) error {
	route, digests := parsePath(r.URL.Path)
	if route == "" || r.Method != http.MethodGet {
		return errBadPath
	}
	ctx := r.Context()
	reference, err := s.access.reference(ctx, site, digests[0])
	if err != nil {
		return err
	}
	if route == wire.PathImageManifest {
		if err := s.access.checkManifest(ctx, reference, digests[0], digests[1]); err != nil {
			return err
		}
		m, err := s.cfg.Images.Manifest(ctx, reference, digests[1])
		if err == nil {
			send(w, r, bytes.NewReader(m.Raw))
		}
		return err
	}
	if err := s.access.checkBlob(ctx, reference, digests[:3]); err != nil {
		return err
	}
	var blob imagestore.Blob
	switch route {
	case wire.PathImageDelta:
		return s.offer(w, r, reference, digests[2], digests[3:])
	case wire.PathImageDeltaData:
		blob, err = s.cfg.Derived.OpenDerived(ctx, digests[2], dataName(wire.Digest(digests[6])))
	default:
		blob, err = s.cfg.Images.OpenBlob(ctx, reference, digests[2])
	}
	if err != nil {
		return err
	}
	defer func() { _ = blob.Close() }()
	send(w, r, blob)
	return nil
}

// offer tells a site of the delta from base (image, manifest, layer) to target. The base need not be in the site's
// desired state, which has moved on: a delta holds bytes of the target only.
func (s *Server) offer(w http.ResponseWriter, r *http.Request, reference string, target digest.Digest, base []digest.Digest) error {
	var offer *wire.DeltaOffer
	if err := s.access.checkBlob(r.Context(), reference, base); err != nil {
		s.cfg.Log.Debug("the base of a delta is not available", "base", base[2], "err", err)
	} else if offer, err = s.deltas.offer(r.Context(), reference, pair{base: base[2], target: target}); err != nil {
		return err
	}
	if offer == nil {
		w.WriteHeader(http.StatusNoContent)
	} else {
		httpjson.Write(w, http.StatusOK, offer)
	}
	return nil
}

// parsePath returns an empty route unless p is a route followed by the right number of digests.
func parsePath(p string) (route string, digests []digest.Digest) {
	for len(digests) < 7 {
		dir, last := path.Split(p)
		if !wire.Digest(last).Valid() {
			break
		}
		route, p, digests = dir, strings.TrimSuffix(dir, "/"), slices.Insert(digests, 0, digest.Digest(last))
	}
	counts := map[string]int{wire.PathImageManifest: 2, wire.PathImageBlob: 3, wire.PathImageDelta: 6, wire.PathImageDeltaData: 7}
	if counts[route] == 0 || counts[route] != len(digests) {
		return "", nil
	}
	return route, digests
}

func send(w http.ResponseWriter, r *http.Request, content io.ReadSeeker) {
	w.Header().Set("Content-Type", "application/octet-stream")
	// A site that abandons a download only half-closes its stream, and a blocked write would not notice for a minute.
	stop := context.AfterFunc(r.Context(), func() { _ = http.NewResponseController(w).SetWriteDeadline(time.Now()) })
	defer stop()
	http.ServeContent(deadlineWriter{w, r}, r, "", time.Time{}, content)
}

// deadlineWriter gives each write its own deadline, in place of one for the whole answer.
type deadlineWriter struct {
	http.ResponseWriter
	request *http.Request
}

func (w deadlineWriter) Write(p []byte) (int, error) {
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(stallTimeout))
	if err := w.request.Context().Err(); err != nil {
		return 0, err
	}
	return w.ResponseWriter.Write(p)
}

// writeError chooses the status by what the site should do: give up (404), wait and repeat (503), or report the
// problem and retry later (all others).
func (s *Server) writeError(w http.ResponseWriter, site string, err error) {
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	status := http.StatusInternalServerError
	switch {
	case is(errRefused):
		status = http.StatusForbidden
		s.cfg.Log.Info("image refused", "site", site, "err", err)
	case is(errBusy, errPending):
		status = http.StatusServiceUnavailable
		w.Header().Set("Retry-After", strconv.Itoa(1+rand.IntN(5)))
	case is(errBadPath, imagestore.ErrNotFound, imagestore.ErrNotServed, imagestore.ErrInvalid, imagestore.ErrTooLarge):
		status = http.StatusNotFound
	case is(imagestore.ErrUnauthorized, imagestore.ErrRateLimited, imagestore.ErrUnreachable, imagestore.ErrMismatch):
		status = http.StatusBadGateway
	case is(imagestore.ErrNoSpace, imagestore.ErrNoStorage):
		status = http.StatusInsufficientStorage
	default:
		s.cfg.Log.Warn("a site's request for an image failed", "site", site, "err", err)
		err = errors.New("the hub cannot read the image now; its log has the cause")
	}
	httpjson.WriteProblem(w, status, err)
}

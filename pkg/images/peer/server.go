package peer

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/pkg/images/store"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// Register serves images to other nodes.
func Register(network *peers.Network, library Library, worker Worker) {
	s := &server{library, worker}
	network.Handle("GET /v1/images", peers.PodNodes, peers.HandlerFunc(s.lookup))
	network.Handle("GET /v1/layers/{digest}/{diffID}", peers.PodNodes, peers.HandlerFunc(s.encoding))
	network.Handle("GET /v1/blobs/{digest}", peers.PodNodes, peers.HandlerFunc(s.blob))
	network.Handle("GET /v1/downloads/{digest}", peers.PodServers, peers.HandlerFunc(s.download))
	network.Handle("POST /v1/downloads/{digest}/take", peers.PodServers, peers.HandlerFunc(s.giveDownload))
	network.Handle("PUT /v1/assignment", peers.PodServers, peers.JSON(worker.Assign))
	network.Handle("POST /v1/room", peers.PodServers, peers.JSON(s.makeRoom))
	network.Handle("POST /v1/pulls", peers.PodServers, peers.HandlerFunc(s.pull))
}

type server struct {
	library Library
	worker  Worker
}

func (s *server) lookup(_ http.ResponseWriter, r *http.Request) (any, error) {
	name, _, err := store.ParseName(r.URL.Query().Get("name"))
	if err != nil {
		return nil, err
	}
	return s.library.Lookup(r.Context(), name)
}

func (s *server) encoding(_ http.ResponseWriter, r *http.Request) (any, error) {
	l := store.Layer{Digest: digest.Digest(r.PathValue("digest")), DiffID: digest.Digest(r.PathValue("diffID"))}
	if err := errors.Join(l.Digest.Validate(), l.DiffID.Validate()); err != nil {
		return nil, err
	}
	return s.library.Encoding(r.Context(), l)
}

func (s *server) blob(w http.ResponseWriter, r *http.Request) (any, error) {
	d, err := digest.Parse(r.PathValue("digest"))
	if err != nil {
		return nil, err
	}
	size, err := s.library.Size(r.Context(), d)
	if err != nil {
		return nil, err
	}
	offset, err := strconv.ParseInt(r.URL.Query().Get("offset"), 10, 64)
	if err != nil || offset < 0 || offset > size {
		return nil, errors.New("the offset is not within the blob")
	}
	w.Header().Set("Content-Length", strconv.FormatInt(size-offset, 10))
	// The receiver notices a failure by the length or the digest. It may hang up before this node has done the same.
	_ = s.library.Read(context.WithoutCancel(r.Context()), d, offset, impatientWriter{w})
	return nil, nil
}

func (s *server) download(_ http.ResponseWriter, r *http.Request) (any, error) {
	d, err := digest.Parse(r.PathValue("digest"))
	if err != nil {
		return nil, err
	}
	return s.library.DownloadOf(d)
}

func (s *server) giveDownload(w http.ResponseWriter, r *http.Request) (any, error) {
	d, err := digest.Parse(r.PathValue("digest"))
	if err != nil {
		return nil, err
	}
	_ = s.library.GiveDownload(d, impatientWriter{w}) // the receiver notices a failure by the length
	return nil, nil
}

// impatientWriter fails when the receiver has stopped reading.
type impatientWriter struct{ w http.ResponseWriter }

func (i impatientWriter) Write(p []byte) (int, error) {
	control := http.NewResponseController(i.w)
	if err := control.SetWriteDeadline(time.Now().Add(peers.StallTimeout)); err != nil {
		return 0, err
	}
	n, err := i.w.Write(p)
	return n, errors.Join(err, control.Flush(), control.SetWriteDeadline(time.Time{}))
}

func (s *server) makeRoom(ctx context.Context, d store.Demand) (struct{}, error) {
	for _, layers := range [][]store.Layer{d.Fetch, d.Unpack} {
		for _, l := range layers {
			if err := errors.Join(l.Digest.Validate(), l.DiffID.Validate()); err != nil {
				return struct{}{}, err
			}
		}
	}
	return struct{}{}, s.worker.MakeRoom(ctx, d)
}

func (s *server) pull(w http.ResponseWriter, r *http.Request) (any, error) {
	var p Pull
	if err := peers.Decode(r.Body, &p); err != nil {
		return nil, err
	}
	events := json.NewEncoder(impatientWriter{w}) // a failed write cancels the request's context
	err := s.worker.Pull(r.Context(), p, func(done, total int64) { _ = events.Encode(pullEvent{DoneBytes: done, TotalBytes: total}) })
	_ = events.Encode(pullEvent{Ended: true, Problem: peers.ProblemOf(err)})
	return nil, nil
}

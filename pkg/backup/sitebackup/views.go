package sitebackup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
)

// The leader reads a volume from its owner. POST viewsPath+VOLUME freezes a view, which lives as long as that response
// does, so that a leader that dies leaves nothing behind. GET viewsPath+TOKEN/checksums and /data read from the view.
const (
	viewsPath    = command.Path + "/views/"
	tokenHeader  = "Atoll-View"
	sizeHeader   = "Atoll-View-Size"
	maxReadBytes = 1 << 20
	viewTimeout  = 2 * time.Minute
)

// PeerHandler serves the other servers of the site, at command.Path and below.
func (s *Service) PeerHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST "+command.Path, command.Handler(s.doHere))
	mux.HandleFunc("POST "+viewsPath+"{volume}", s.views.hold)
	mux.HandleFunc("GET "+viewsPath+"{token}/{what}", s.views.read)
	return mux
}

type viewServer struct {
	freeze func(ctx context.Context, volume string) (View, error)
	held   sync.Map // of View, by token
}

func (s *viewServer) hold(w http.ResponseWriter, r *http.Request) {
	view, err := s.freeze(r.Context(), r.PathValue("volume"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	defer func() { _ = view.Close() }() // only read
	token := rand.Text()
	s.held.Store(token, view)
	defer s.held.Delete(token)
	w.Header().Set(tokenHeader, token)
	w.Header().Set(sizeHeader, strconv.FormatInt(view.Size(), 10))
	// Writing now and then makes the connection to a dead leader fail.
	for control := http.NewResponseController(w); ; {
		err := control.SetWriteDeadline(time.Now().Add(viewTimeout))
		_, writeErr := w.Write([]byte{0})
		if errors.Join(err, writeErr, control.Flush()) != nil || !retry.Sleep(r.Context(), viewTimeout/4) {
			return
		}
	}
}

func (s *viewServer) read(w http.ResponseWriter, r *http.Request) {
	held, ok := s.held.Load(r.PathValue("token"))
	first, firstErr := strconv.ParseUint(r.FormValue("first"), 10, 63)
	length, lengthErr := strconv.ParseUint(r.FormValue("length"), 10, 31)
	if !ok || firstErr != nil || lengthErr != nil || length > maxReadBytes {
		http.Error(w, "the frozen view is gone, or the request is malformed", http.StatusBadRequest)
		return
	}
	view, data := held.(View), make([]byte, length) //nolint:forcetypeassert // hold stores nothing else
	var err error
	if r.PathValue("what") == "checksums" {
		sums := make([]uint64, length/8)
		if err = view.Checksums(int64(first), sums); err == nil {
			_, err = binary.Encode(data, binary.BigEndian, sums)
		}
	} else if n, readErr := view.ReadAt(data, int64(first)); n < len(data) {
		err = readErr
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	_, _ = w.Write(data) // the leader detects a short answer
}

var errVolumeChanged = errors.New("the volume has moved to another server, or has lost its content")

// freeze returns a view of a volume, whichever server owns it. Errors: errVolumeChanged.
func (s *Service) freeze(ctx context.Context, v api.Volume) (View, error) {
	ctx, cancelWith := context.WithCancelCause(ctx)
	cancel := func() { cancelWith(nil) }
	timer := time.AfterFunc(viewTimeout, cancel) // a volume with too few copies may not answer
	defer timer.Stop()
	defer s.onChange(ctx, v, func() { cancelWith(errVolumeChanged) })()
	freeze := s.cfg.Freeze
	if v.Owner != s.cfg.Node {
		freeze = func(ctx context.Context, _ string) (View, error) { return s.freezeRemote(ctx, v) }
	}
	view, err := freeze(ctx, v.ID)
	if err != nil {
		if errors.Is(context.Cause(ctx), errVolumeChanged) {
			err = errVolumeChanged
		}
		cancel()
		return nil, err
	}
	return boundView{view, cancel}, nil
}

// onChange calls changed if the volume that was listed can no longer open at its owner. The owner would wait until the
// timeout, and that is the rule on a site that has just been restored, whose volumes are about to be replaced.
func (s *Service) onChange(ctx context.Context, v api.Volume, changed func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for retry.Sleep(ctx, pollEvery) {
			volumes, _ := s.cfg.Volumes.List(ctx) // without a list, the timeout applies
			if slices.ContainsFunc(volumes, func(now api.Volume) bool {
				return now.ID == v.ID && (now.Owner != v.Owner || now.Lost || now.State == api.Filling || !now.Filled.Equal(v.Filled))
			}) {
				changed()
			}
		}
	})
	return func() { cancel(); watching.Wait() }
}

type boundView struct {
	View
	cancel context.CancelFunc
}

func (v boundView) Close() error {
	defer v.cancel()
	return v.View.Close()
}

func (s *Service) freezeRemote(ctx context.Context, v api.Volume) (View, error) {
	if v.Owner == "" {
		return nil, errors.New("no server is known to own it")
	}
	base, err := s.cfg.Servers.URL(ctx, v.Owner)
	if err != nil {
		return nil, err
	}
	client := s.cfg.Servers.Client()
	response, err := askOwner(ctx, client, http.MethodPost, base+viewsPath+url.PathEscape(v.ID))
	if err != nil {
		return nil, fmt.Errorf("on %s: %w", v.Owner, err)
	}
	view := &remoteView{held: response.Body}
	if view.sizeBytes, err = strconv.ParseInt(response.Header.Get(sizeHeader), 10, 64); err != nil {
		return nil, errors.Join(err, view.Close())
	}
	view.get = func(what string, first int64, into []byte) error {
		ctx, cancel := context.WithTimeout(ctx, viewTimeout)
		defer cancel()
		address := fmt.Sprintf("%s%s%s/%s?first=%d&length=%d", base, viewsPath, response.Header.Get(tokenHeader), what, first, len(into))
		answer, err := askOwner(ctx, client, http.MethodGet, address)
		if err == nil {
			_, err = io.ReadFull(answer.Body, into)
			err = errors.Join(err, answer.Body.Close())
		}
		if err != nil {
			return fmt.Errorf("from %s: %w", v.Owner, err)
		}
		return nil
	}
	return view, nil
}

func askOwner(ctx context.Context, client *http.Client, method, address string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, address, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(r)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return nil, wrapped.Err // the URL is a fingerprint and a token
	} else if err != nil || response.StatusCode == http.StatusOK {
		return response, err
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(response.Body, 4<<10))
	return nil, fmt.Errorf("%s", bytes.TrimSpace(text))
}

// remoteView never reads its held response: at one byte in 30 seconds, the socket's buffer lasts for days.
type remoteView struct {
	held      io.Closer
	sizeBytes int64
	get       func(what string, first int64, into []byte) error
}

func (v *remoteView) Size() int64  { return v.sizeBytes }
func (v *remoteView) Close() error { return v.held.Close() }

func (v *remoteView) ReadAt(p []byte, offset int64) (int, error) {
	if err := v.get("data", offset, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (v *remoteView) Checksums(first int64, sums []uint64) error {
	data := make([]byte, 8*len(sums))
	if err := v.get("checksums", first, data); err != nil {
		return err
	}
	_, err := binary.Decode(data, binary.BigEndian, sums)
	return err
}

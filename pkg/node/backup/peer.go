package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/status/health"
)

// routePrefix is where a server offers its snapshots to the other servers of the site.
const routePrefix = "/v1-atoll/snapshots"

// Routes returns the handlers through which other servers store and fetch snapshots here, by http.ServeMux pattern.
func Routes(local snapshot.Folder) map[string]http.Handler {
	routes := map[string]http.Handler{}
	handle := func(pattern string, serve func(w http.ResponseWriter, r *http.Request) error) {
		routes[pattern] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := serve(w, r); err != nil {
				code := http.StatusInternalServerError
				if errors.Is(err, snapshot.ErrNone) || errors.Is(err, fs.ErrNotExist) {
					code = http.StatusNotFound
				}
				http.Error(w, err.Error(), code)
			}
		})
	}
	handle("GET "+routePrefix, func(w http.ResponseWriter, r *http.Request) error {
		infos, err := local.List(r.Context())
		if err != nil {
			return err
		}
		w.Header().Set("Content-Type", "application/json")
		return json.NewEncoder(w).Encode(infos)
	})
	handle("GET "+routePrefix+"/{name}", func(w http.ResponseWriter, r *http.Request) error {
		file, err := local.Get(r.Context(), r.PathValue("name"))
		if err != nil {
			return err
		}
		defer file.Close()
		_, _ = io.Copy(w, file) // the reader detects a truncated snapshot
		return nil
	})
	handle("PUT "+routePrefix+"/{name}", func(_ http.ResponseWriter, r *http.Request) error {
		return local.Put(r.Context(), r.PathValue("name"), r.Body)
	})
	handle("DELETE "+routePrefix+"/{name}", func(_ http.ResponseWriter, r *http.Request) error {
		return local.Delete(r.Context(), r.PathValue("name"))
	})
	return routes
}

// Peer returns the snapshot store of the server with this key fingerprint.
func Peer(fingerprint string, client *http.Client) snapshot.Store {
	return peerStore{fingerprint, client}
}

// peerStore is the snapshot store of another server.
type peerStore struct {
	fingerprint string
	client      *http.Client
}

// List implements snapshot.Store.
func (s peerStore) List(ctx context.Context) (infos []snapshot.Info, err error) {
	body, err := s.call(ctx, http.MethodGet, "", nil)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	if err := json.NewDecoder(io.LimitReader(body, 1<<20)).Decode(&infos); err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	return infos, nil
}

// Put implements snapshot.Store.
func (s peerStore) Put(ctx context.Context, name string, from io.Reader) error {
	return s.do(ctx, http.MethodPut, name, from)
}

// Get implements snapshot.Store.
func (s peerStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return s.call(ctx, http.MethodGet, name, nil)
}

// Delete implements snapshot.Store.
func (s peerStore) Delete(ctx context.Context, name string) error {
	return s.do(ctx, http.MethodDelete, name, nil)
}

func (s peerStore) do(ctx context.Context, method, name string, body io.Reader) error {
	response, err := s.call(ctx, method, name, body)
	if err != nil {
		return err
	}
	return response.Close()
}

func (s peerStore) call(ctx context.Context, method, name string, body io.Reader) (io.ReadCloser, error) {
	path := routePrefix
	if name != "" {
		path += "/" + url.PathEscape(name)
	}
	r, err := http.NewRequestWithContext(ctx, method, formation.PathOn(s.fingerprint, path), body)
	if err != nil {
		return nil, err
	}
	response, err := s.client.Do(r)
	var wrapped *url.Error
	if errors.As(err, &wrapped) {
		err = wrapped.Err // without the URL, which is a fingerprint
	}
	if err != nil {
		return nil, remedy.Wrap(health.PeerDown(err), "switch that server on; copies are made as soon as it answers")
	}
	if response.StatusCode == http.StatusOK {
		return response.Body, nil
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, 4<<10))
	err = fmt.Errorf("the other server says %s: %s", response.Status, bytes.TrimSpace(text))
	if response.StatusCode == http.StatusNotFound && name != "" {
		err = fmt.Errorf("%w: %w", snapshot.ErrNone, err)
	}
	return nil, err
}

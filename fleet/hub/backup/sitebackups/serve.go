package sitebackups

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
)

var (
	errForbidden = errors.New("forbidden")
	errRequest   = errors.New("bad request")
)

// ServeSite answers an authenticated site below wire.PathBackups. internal/contract/backup/DESIGN.md lists the routes.
func (s *Store) ServeSite(w http.ResponseWriter, r *http.Request, caller string) {
	site, name, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, wire.PathBackups), "/")
	if err := s.serve(w, r, caller, site, name); err != nil {
		s.writeProblem(w, r, caller, err)
	}
}

// ServeReader answers a GET of a user who may read the site's encrypted objects. Without a name, it lists them.
func (s *Store) ServeReader(w http.ResponseWriter, r *http.Request, site, name string) {
	if err := s.serve(w, r, site, site, name); err != nil {
		s.writeProblem(w, r, site, err)
	}
}

func (s *Store) serve(w http.ResponseWriter, r *http.Request, caller, site, name string) error {
	listing := name == "" && r.Method == http.MethodGet
	if !wire.ValidName(site) || (!listing && !backup.ValidName(name)) {
		return fmt.Errorf("%w: the path names no backup object", errRequest)
	}
	if err := s.authorize(r, caller, site); err != nil {
		return err
	}
	switch {
	case s.cfg.Unavailable != nil:
		return s.cfg.Unavailable
	case listing:
		return s.serveListing(w, r, site)
	case r.Method == http.MethodGet:
		return s.serveObject(w, r, key(site, name))
	case r.Method == http.MethodDelete:
		return s.remove(r.Context(), site, name)
	case r.Method == http.MethodPut && r.ContentLength >= 0 && r.ContentLength <= backup.MaxObjectBytes:
		return s.put(r.Context(), site, name, r.Body, r.ContentLength)
	}
	return fmt.Errorf("%w: the method is unknown, or the object is too large", errRequest)
}

func (s *Store) authorize(r *http.Request, caller, site string) error {
	if site == caller {
		return nil
	}
	if r.Method == http.MethodGet {
		if ok, err := s.cfg.MayRead(r.Context(), caller, site); ok || err != nil {
			return err
		}
	}
	return remedy.Wrap(fmt.Errorf("%w: site %s has no access to the backups of %s", errForbidden, caller, site),
		"a site reads another site's backups only during `atoll fleet site restore`, `failover` or `failback`")
}

func (s *Store) serveListing(w http.ResponseWriter, r *http.Request, site string) error {
	objects, err := s.list(r.Context(), site, r.URL.Query().Get("prefix"))
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/gzip")
	compressed := gzip.NewWriter(w)
	_ = errors.Join(json.NewEncoder(compressed).Encode(objects), compressed.Close()) // the site detects a short answer
	return nil
}

func (s *Store) serveObject(w http.ResponseWriter, r *http.Request, key string) error {
	limit, err := strconv.ParseUint(r.URL.Query().Get("limit"), 10, 31)
	if err != nil {
		return fmt.Errorf("%w: limit is not a number of bytes", errRequest)
	}
	blob, err := s.objects.Open(r.Context(), key)
	if err != nil {
		return err
	}
	defer func() { _ = blob.Close() }()
	length := min(int64(limit), blob.Size())
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.FormatInt(length, 10))
	_, _ = io.Copy(w, io.NewSectionReader(blob, 0, length)) // the site detects a short answer
	return nil
}

func (s *Store) writeProblem(w http.ResponseWriter, r *http.Request, site string, err error) {
	status := http.StatusInternalServerError
	switch {
	case errors.Is(err, errRequest):
		status = http.StatusBadRequest
	case errors.Is(err, errUpload):
		status = http.StatusRequestTimeout
	case errors.Is(err, errForbidden):
		status = http.StatusForbidden
	case errors.Is(err, errFull), errors.Is(err, s.cfg.Unavailable):
		status = http.StatusInsufficientStorage
	case errors.Is(err, fs.ErrNotExist) && r.Method == http.MethodGet:
		status, err = http.StatusNotFound, errors.New("there is no such object")
	case r.Context().Err() == nil:
		s.cfg.Log.Warn("a request for a site's backups failed", "site", site, "err", err)
		err = remedy.Wrap(errors.New("the hub's storage for backups has failed"), "read the hub's log")
	}
	httpjson.WriteProblem(w, status, err)
}

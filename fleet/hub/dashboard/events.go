package dashboard

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// checkEvery is how soon an open stream notices that its session has ended.
const checkEvery = 3 * time.Second

// events sends what changes, until the browser goes or the session ends. A browser says with Last-Event-ID, or at first with the query,
// what it has seen: EPOCH.SEQ.
//
// Events: "sites" is a Delta, "board" the fields of a Board that differ from those sent before, "bye" tells that the session is over, and "alive" that the
// line holds. A page that has heard nothing for longer than two of those takes it for broken: its connection may look open for hours.
//
// With the parameter poll, the answer is one JSON object instead of a stream. The dashboard's own pages use that.
func (d *Dashboard) events(w http.ResponseWriter, r viewing) {
	if r.URL.Query().Has("poll") {
		d.poll(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // of proxies that would wait for more
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(time.Time{})
	seen := r.Header.Get("Last-Event-ID")
	if seen == "" {
		seen = r.URL.Query().Get("after")
	}
	epoch, number, _ := strings.Cut(seen, ".")
	seq, _ := strconv.ParseInt(number, 10, 64) // 0 is told again
	s := &stream{d: d, w: w, control: control, epoch: epoch, seq: seq, board: map[string]json.RawMessage{}}
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") { // a release that spreads is told twice a second, in nearly the same words
		w.Header().Set("Content-Encoding", "gzip")
		s.packed, _ = gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is right
		s.w = s.packed
		defer func() { _ = s.packed.Close() }() // nobody may be there any more
	}
	if err := s.round(r.viewer, true); err != nil {
		return
	}
	round := time.NewTicker(d.cfg.Every)
	defer round.Stop()
	check := time.NewTicker(checkEvery)
	defer check.Stop()
	alive := time.NewTicker(aliveAfter * d.cfg.Every)
	defer alive.Stop()
	for {
		var err error
		select {
		case <-r.Context().Done():
			return
		case <-d.done:
			return
		case <-round.C:
			err = s.round(r.viewer, false)
		case <-alive.C:
			err = s.event("alive", "", struct{}{})
		case <-check.C:
			now, failed := d.whoIs(r.Request)
			switch {
			case errors.Is(failed, ErrNobody) || errors.Is(failed, ErrForbidden):
				_ = s.event("bye", "", struct{}{})
				return
			case failed == nil && (now.viewer.Team != nil || r.viewer.Team != nil):
				if now.viewer.Scope != r.viewer.Scope || now.viewer.Team == nil || now.viewer.Team.Fleet != d.cfg.Fleet {
					return // the next stream gets the viewer's new model
				}
			case failed == nil:
				if now.viewer.Scope != r.viewer.Scope {
					s.epoch = "" // he sees something else now
				}
				r.viewer = now.viewer
			}
		}
		if err != nil {
			return
		}
	}
}

// stream is one browser's.
type stream struct {
	d       *Dashboard
	w       io.Writer
	packed  *gzip.Writer // nil for a browser that does not take that
	control *http.ResponseController
	epoch   string
	seq     int64
	board   map[string]json.RawMessage // as it was sent
}

// round sends what has changed since the last round. The first sends the board in any case.
func (s *stream) round(v *Viewer, first bool) error {
	if seq, _ := s.d.cfg.Fleet.position(); seq == s.seq && s.epoch == s.d.cfg.Fleet.epoch && !first {
		return nil
	}
	delta, board := s.d.cfg.Fleet.Since(v, s.epoch, s.seq)
	id := fmt.Sprintf("%s.%d", delta.Epoch, delta.Seq)
	s.epoch, s.seq = delta.Epoch, delta.Seq
	if delta.Again || len(delta.Sites) > 0 || len(delta.Gone) > 0 {
		if err := s.event("sites", id, delta); err != nil {
			return err
		}
	}
	if board || first {
		news, err := s.news(s.d.cfg.Fleet.Board(v))
		if err != nil {
			return err
		}
		return s.event("board", id, news)
	}
	return nil
}

// news returns the fields of the board that are not as they were sent.
func (s *stream) news(b Board) (map[string]json.RawMessage, error) {
	body, err := json.Marshal(b)
	if err != nil {
		return nil, err
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(body, &fields); err != nil {
		return nil, err
	}
	for name, value := range fields {
		if bytes.Equal(s.board[name], value) {
			delete(fields, name)
		} else {
			s.board[name] = value
		}
	}
	return fields, nil
}

func (s *stream) event(name, id string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	text := "event: " + name + "\n"
	if id != "" {
		text += "id: " + id + "\n"
	}
	return s.write(text + "data: " + string(data) + "\n\n")
}

// writeWithin bounds how long a browser may keep a line from being sent.
const writeWithin = 20 * time.Second

func (s *stream) write(text string) error {
	_ = s.control.SetWriteDeadline(time.Now().Add(writeWithin)) // not all kinds of connections have one
	if _, err := io.WriteString(s.w, text); err != nil {
		return err
	}
	if s.packed != nil {
		if err := s.packed.Flush(); err != nil {
			return err
		}
	}
	return s.control.Flush()
}

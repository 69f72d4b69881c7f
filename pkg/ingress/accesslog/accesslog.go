// Package accesslog writes the ingress proxy's access log and its log of failed requests: one line of JSON for each.
//
// The proxy has no right to open files, so the supervisor opens the file and rotates it by copying and truncating. A
// lock on the file keeps lines from falling between the two. Lines are dropped, and counted, rather than let a slow
// disk delay a request or let the file grow while atoll is stopped.
package accesslog

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// MaxBytes bounds the file. The supervisor rotates it at half of that.
	MaxBytes = 8 << 20

	maxQueued     = 2048
	maxFieldBytes = 1024
	warnEvery     = time.Minute
	// failuresPerMinute keeps a client in a loop from wearing the flash, and from rotating an outage's start away at once.
	failuresPerMinute = 600
)

// Entry is one request. It has neither the query nor headers, which often hold tokens.
type Entry struct {
	Time     time.Time `json:"time"` // when the request began
	Client   string    `json:"client"`
	User     string    `json:"user,omitempty"`
	Method   string    `json:"method"`
	Host     string    `json:"host"`
	Path     string    `json:"path"`
	Status   int       `json:"status"`
	Bytes    int64     `json:"bytes"` // of the response body; not measured for the log of failures
	Seconds  float64   `json:"seconds"`
	Rule     string    `json:"rule"`
	Endpoint string    `json:"endpoint,omitempty"`
	Failure  string    `json:"failure,omitempty"` // a traffic.Status, in the log of failures
	Dropped  int64     `json:"dropped,omitempty"` // lines lost since the last line; set by the Writer
}

// Writer appends entries to a file.
type Writer struct {
	file    *os.File
	log     *slog.Logger
	queue   chan *Entry
	dropped atomic.Int64

	mu       sync.Mutex
	minute   time.Time // when the present minute of AddFailure began
	failures int       // in that minute
}

// New returns a Writer for a file that is open for appending.
func New(file *os.File, log *slog.Logger) *Writer {
	return &Writer{file: file, log: log, queue: make(chan *Entry, maxQueued)}
}

// Add queues an entry and never blocks.
func (w *Writer) Add(e Entry) {
	for _, field := range []*string{&e.Method, &e.Host, &e.Path, &e.User} {
		if len(*field) > maxFieldBytes {
			*field = (*field)[:maxFieldBytes] + "..."
		}
	}
	select {
	case w.queue <- &e:
	default:
		w.dropped.Add(1)
	}
}

// AddFailure is Add for a log that is always on. It drops the entries beyond failuresPerMinute.
func (w *Writer) AddFailure(e Entry) {
	w.mu.Lock()
	if time.Since(w.minute) >= time.Minute {
		w.minute, w.failures = time.Now(), 0
	}
	w.failures++
	within := w.failures <= failuresPerMinute
	w.mu.Unlock()
	if within {
		w.Add(e)
	} else {
		w.dropped.Add(1)
	}
}

// Run writes until stop is closed and the queue is empty.
func (w *Writer) Run(stop <-chan struct{}) {
	var warned time.Time
	for {
		select {
		case <-stop:
			if len(w.queue) == 0 {
				return
			}
		case first := <-w.queue:
			batch := []*Entry{first}
			for range min(len(w.queue), 255) {
				batch = append(batch, <-w.queue)
			}
			first.Dropped = w.dropped.Swap(0)
			if err := w.write(batch); err != nil {
				w.dropped.Add(first.Dropped + int64(len(batch)))
				if time.Since(warned) > warnEvery {
					w.log.Warn("log of requests drops lines", "err", err)
					warned = time.Now()
				}
			}
		}
	}
}

func (w *Writer) write(batch []*Entry) error {
	var lines bytes.Buffer
	for _, e := range batch {
		if err := json.NewEncoder(&lines).Encode(e); err != nil {
			return err
		}
	}
	fd := int(w.file.Fd())
	if err := syscall.Flock(fd, syscall.LOCK_EX); err != nil {
		return err
	}
	defer func() { _ = syscall.Flock(fd, syscall.LOCK_UN) }()
	info, err := w.file.Stat()
	if err != nil {
		return err
	}
	if info.Size()+int64(lines.Len()) > MaxBytes {
		return errors.New("the file is full until atoll rotates it")
	}
	_, err = lines.WriteTo(w.file)
	return err
}

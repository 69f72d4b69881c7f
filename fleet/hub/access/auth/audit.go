package auth

import (
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"time"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/atollhq/atoll/pkg/kube/controlplane"
)

// Recorder writes one audit event: what happened, the user who did it, and key-value facts.
type Recorder func(event, user string, facts ...any)

// Audit logs what users and sites do outside the Kubernetes API, which has its own audit log. Each line is one JSON
// object.
type Audit struct {
	log  *slog.Logger
	file io.Closer
	copy Recorder // may be nil
}

// OpenAudit opens the log at path and rotates it by the same flags as the API server's log.
func OpenAudit(path string, apiArgs controlplane.Args) (*Audit, error) {
	f := &lumberjack.Logger{Filename: path}
	for flag, bound := range map[string]*int{"audit-log-maxsize": &f.MaxSize, "audit-log-maxbackup": &f.MaxBackups, "audit-log-maxage": &f.MaxAge} {
		n, err := strconv.Atoi(apiArgs[flag])
		if err != nil {
			return nil, fmt.Errorf("read --%s of the API server: %w", flag, err)
		}
		*bound = n
	}
	if _, err := f.Write(nil); err != nil { // fail now rather than at the first event
		return nil, fmt.Errorf("open the audit log: %w", err)
	}
	return &Audit{log: newAuditLogger(f), file: f}, nil
}

func newAuditLogger(w io.Writer) *slog.Logger {
	return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		switch a.Key {
		case slog.LevelKey:
			return slog.Attr{}
		case slog.MessageKey:
			a.Key = "event"
		case slog.TimeKey:
			a.Value = slog.StringValue(a.Value.Time().UTC().Format(time.RFC3339Nano))
		}
		return a
	}}))
}

// Record is a Recorder.
func (a *Audit) Record(event, who string, facts ...any) {
	a.log.Info(event, append([]any{"user", who}, facts...)...)
	if a.copy != nil {
		a.copy(event, who, facts...)
	}
}

// CopyTo sends every event to a second recorder too. Call it before the first event.
func (a *Audit) CopyTo(r Recorder) { a.copy = r }

// Close closes the log file.
func (a *Audit) Close() error { return a.file.Close() }

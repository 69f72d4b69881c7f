package sessions

import (
	"context"
	"log/slog"
	"time"

	"gopkg.in/natefinch/lumberjack.v2"
)

// NewAudit returns a function that appends events to a file, one JSON object a line. When the file cannot be written
// the event goes to log instead: a full disk is a reason to open a shell, so it must not prevent one.
func NewAudit(path string, log *slog.Logger) func(event string, facts ...any) {
	file := &lumberjack.Logger{Filename: path, MaxSize: 10, MaxBackups: 3} // megabytes; opened by the first event
	handler := slog.NewJSONHandler(file, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		switch a.Key {
		case slog.LevelKey:
			return slog.Attr{}
		case slog.MessageKey:
			a.Key = "event"
		}
		return a
	}})
	return func(event string, facts ...any) {
		record := slog.NewRecord(time.Now().UTC(), slog.LevelInfo, event, 0)
		record.Add(facts...)
		if err := handler.Handle(context.Background(), record); err != nil {
			log.Warn("audit event not written to its file", append([]any{"err", err, "event", event}, facts...)...)
		}
	}
}

package collect

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/telemetry/auditlog"
)

const (
	// gapLog is the name under which gaps arrive. No container can have such a name, because of the dot.
	gapLog = "atoll.audit-gaps"
	// maxAuditChunks bounds the work on a backlog in one poll.
	maxAuditChunks = 16
)

// AuditLog is one of the node's audit logs.
type AuditLog struct {
	// Name is the container under which the lines arrive.
	Name string
	// Path is empty if the node's settings turn the log off.
	Path string
}

// auditState is the checkpoint of the audit spool.
type auditState struct {
	Cursors map[string]auditlog.Cursor `json:"cursors"` // by the log's name
	// Dropped is how many of the spool's dropped lines a gap has reported.
	Dropped int64        `json:"dropped,omitempty"`
	Gaps    int64        `json:"gaps,omitempty"`
	LastGap auditlog.Gap `json:"lastGap,omitzero"`
	FoundAt time.Time    `json:"foundAt,omitzero"`
}

var errAuditFull = remedy.Wrap(errors.New("the spool is full, so new events wait in the log's files until those rotate"),
	"check that the site reaches a hub with a receiver; raise bytesPerDay or spoolBytes in spec.telemetry of SiteSettings")

// ReadAudit stores the new lines of the audit logs, and a line for each gap.
func (c *Collector) ReadAudit() {
	settings, _ := c.cfg.Settings()
	var problem, gap error
	if settings.Audit {
		problem = c.storeAuditDrops()
		for _, log := range c.cfg.AuditLogs {
			problem = cmp.Or(c.followAudit(log, settings.SpoolBytes/4), problem)
		}
		state, _, _ := c.auditState() // storeAuditDrops has met the same error
		gap = state.recentGap(c.cfg.Now())
	}
	if problem != nil {
		problem = remedy.Wrap(fmt.Errorf("telemetry: audit events are not collected: %w", problem), "%s",
			cmp.Or(remedy.Of(problem), "check the node's disk"))
	}
	c.report("audit", problem)
	c.report("audit gap", gap)
}

type auditUsage struct{ bytes, dropped int64 }

// auditState decodes the checkpoint on each call, so that a failed write leaves nothing to undo.
func (c *Collector) auditState() (auditState, auditUsage, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := auditState{Cursors: map[string]auditlog.Cursor{}}
	s, err := c.open(telemetry.Audit)
	if err != nil {
		return state, auditUsage{}, err
	}
	if len(s.Checkpoint()) > 0 {
		err = json.Unmarshal(s.Checkpoint(), &state)
	}
	return state, auditUsage{s.Bytes(), s.Dropped().Refused + s.Dropped().Damaged}, err
}

// followAudit stops at a full spool instead of dropping records, because the log's files are a second buffer.
func (c *Collector) followAudit(log AuditLog, limitBytes int64) error {
	if log.Path == "" {
		return remedy.Wrap(errors.New("this server writes no audit log to a file"),
			"remove `audit: false` or the API server's audit-log-path from the server's settings")
	}
	version := versionOf(log.Path)
	if read, ok := c.auditRead[log.Name]; ok && read == version {
		return nil
	}
	for range maxAuditChunks {
		state, usage, err := c.auditState()
		if err != nil {
			return err
		}
		if usage.bytes >= limitBytes {
			return errAuditFull
		}
		chunk, err := auditlog.Read(log.Path, state.Cursors[log.Name])
		switch {
		case errors.Is(err, auditlog.ErrRotating):
			continue
		case err != nil:
			return err
		case chunk.Next == state.Cursors[log.Name]:
			c.auditRead[log.Name] = version
			return nil
		}
		state.Cursors[log.Name] = chunk.Next
		if err := c.storeAudit(state, log.Name, chunk); err != nil {
			return err
		}
	}
	return nil
}

// fileVersion lets an idle node poll a log with one system call.
type fileVersion struct {
	sizeBytes, modifiedNanos int64
	missing                  bool
}

func versionOf(path string) fileVersion {
	info, err := os.Stat(path)
	if err != nil {
		return fileVersion{missing: errors.Is(err, fs.ErrNotExist)}
	}
	return fileVersion{sizeBytes: info.Size(), modifiedNanos: info.ModTime().UnixNano()}
}

// storeAuditDrops reports the total, because the receiver may refuse this report too.
func (c *Collector) storeAuditDrops() error {
	state, usage, err := c.auditState()
	if err != nil || usage.dropped == state.Dropped {
		return err
	}
	state.Dropped = usage.dropped
	cause := fmt.Sprintf("%d lines so far were refused by the receiver or damaged in the spool", usage.dropped)
	return c.storeAudit(state, "", auditlog.Chunk{Gap: &auditlog.Gap{Cause: cause}})
}

func (c *Collector) storeAudit(state auditState, name string, chunk auditlog.Chunk) error {
	var logs []telemetry.Log
	if len(chunk.Lines) > 0 {
		logs = append(logs, telemetry.Log{Container: name, Lines: chunk.Lines})
	}
	if chunk.Gap != nil {
		state.Gaps, state.LastGap, state.FoundAt = state.Gaps+1, *chunk.Gap, c.cfg.Now()
		state.LastGap.Log = name
		text, err := json.Marshal(state.LastGap)
		if err != nil {
			return err
		}
		line := telemetry.Line{Nanos: state.FoundAt.UnixNano(), Stderr: true, Text: string(text)}
		logs = append(logs, telemetry.Log{Container: gapLog, Lines: []telemetry.Line{line}})
	}
	checkpoint, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return c.store(telemetry.Audit, telemetry.EncodeLogs(logs), telemetry.CountLines(logs), checkpoint)
}

func (s auditState) recentGap(now time.Time) error {
	if now.Sub(s.FoundAt) >= shownFor {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("telemetry: the audit log has a gap, found at %s: %s", s.FoundAt.UTC().Format(time.RFC3339), s.LastGap.Cause),
		"search the log store for %s, which has the times and counts", gapLog)
}

// auditMetrics exist only while the audit logs are sent, so that an alert can notice a site that has stopped.
func (c *Collector) auditMetrics() []Metric {
	if settings, _ := c.cfg.Settings(); !settings.Audit {
		return nil
	}
	state, usage, err := c.auditState()
	if err != nil {
		return nil // ReadAudit reports the error
	}
	return []Metric{
		{"atoll_telemetry_audit_gaps_total", nil, float64(state.Gaps)}, {"atoll_telemetry_audit_spool_bytes", nil, float64(usage.bytes)},
	}
}

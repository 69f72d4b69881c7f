package telemetrytest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// AuditFile returns the path of a node's audit log.
func (s *Site) AuditFile(node string) string { return filepath.Join(s.dir, node+".audit.log") }

// Audit appends an event to a node's audit log, and returns the line.
func (s *Site) Audit(node, id string) string {
	s.t.Helper()
	line := fmt.Sprintf(`{"auditID":%q,"stageTimestamp":%q}`, id, s.Now.Format(time.RFC3339Nano))
	file, openErr := os.OpenFile(s.AuditFile(node), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	_, writeErr := fmt.Fprintln(file, line)
	if err := errors.Join(openErr, writeErr, file.Close()); err != nil {
		s.t.Fatal(err)
	}
	return line
}

package auth

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
)

// The log stays within the size that the API server's flags set, and loses only the oldest events.
func TestAuditLogIsBounded(t *testing.T) {
	dir := t.TempDir()
	a, err := OpenAudit(filepath.Join(dir, "audit.log"), controlplane.Args{"audit-log-maxsize": "1", "audit-log-maxbackup": "2", "audit-log-maxage": "90"})
	checktest.NoError(t, err)
	const events = 5000
	for n := range events { // 5 MB
		a.Record("test", "ann", "n", n, "text", strings.Repeat("x", 1000))
	}
	checktest.NoError(t, a.Close())
	var kept []byte
	for deadline := time.Now().Add(30 * time.Second); ; <-time.After(10 * time.Millisecond) { // rotation removes old files in the background
		files, err := filepath.Glob(filepath.Join(dir, "*")) // the newest is the last: "audit-TIME.log" comes before "audit.log"
		checktest.NoError(t, err)
		if len(files) == 3 {
			for _, name := range files {
				data, err := os.ReadFile(name)
				if err != nil || len(data) > 1<<20 {
					t.Errorf("%s has %d bytes, %v", name, len(data), err)
				}
				kept = append(kept, data...)
			}
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("files: %v", files)
		}
	}
	lines := bytes.Split(bytes.TrimSpace(kept), []byte("\n"))
	for i, line := range lines {
		var event struct{ N int }
		if err := json.Unmarshal(line, &event); err != nil || event.N != events-len(lines)+i {
			t.Fatalf("line %d of %d is of event %d, %v", i, len(lines), event.N, err)
		}
	}
}

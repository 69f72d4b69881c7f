package cli

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/config"
)

func TestALogFileReplacesOrJoinsStandardError(t *testing.T) {
	for also, wantStderr := range map[bool]string{false: "", true: "ready"} {
		var stderr strings.Builder
		cfg := config.Config{LogFile: filepath.Join(t.TempDir(), "log"), AlsoLogToStderr: also}
		checktest.Must(io.WriteString(checktest.Must(logOutput(cfg, &stderr)), "ready"))
		if file := string(checktest.Must(os.ReadFile(cfg.LogFile))); file != "ready" || stderr.String() != wantStderr {
			t.Errorf("alsologtostderr %t: the file has %q and standard error %q", also, file, stderr.String())
		}
	}
}

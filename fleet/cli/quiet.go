package cli

import (
	"io"
	"log"
	"log/slog"
	"os"

	"github.com/go-logr/logr"
	"github.com/urfave/cli/v2"
	"k8s.io/klog/v2"

	"github.com/atollhq/atoll/internal/printable"
)

// quietLibraries keeps the log lines of kustomize, Helm and Kubernetes out of a command's output. They name no file, and
// a push does not show them either. The change is for the whole process, so only a command that owns it makes one.
func quietLibraries(s Streams) cli.BeforeFunc {
	return func(*cli.Context) error {
		if printable.Raw(s.Err) != io.Writer(os.Stderr) {
			return nil
		}
		klog.SetLogger(logr.Discard())
		slog.SetDefault(slog.New(slog.DiscardHandler))
		log.SetOutput(io.Discard)
		nowhere, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
		if err == nil {
			os.Stderr = nowhere // kustomize writes to this variable; the command's own messages go to s.Err
		}
		return nil
	}
}

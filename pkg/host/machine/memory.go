package machine

import (
	"log/slog"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/trade/oom"
)

// MemoryBytes returns the size of the machine's memory.
func MemoryBytes() int64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // fails only for a bad pointer
	return int64(info.Totalram) * int64(info.Unit)
}

// ProtectFromOOM lowers the OOM score of this process, and so of its later children. The kubelet is part of the
// process, so a score among its arguments wins.
func ProtectFromOOM(kubeletArgs []string, log *slog.Logger) {
	score, err := strconv.Atoi(process.Args{}.With(kubeletArgs)["oom-score-adj"])
	if err != nil {
		score = oom.Protected
	}
	if err := oom.Set(os.Getpid(), score); err != nil {
		log.Info("atoll is not protected from the OOM killer; that needs CAP_SYS_RESOURCE", "err", err)
	}
}

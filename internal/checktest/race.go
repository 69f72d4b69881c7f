package checktest

import (
	"runtime/debug"
	"slices"
)

// MemoryLimit returns a limit that leaves a process of the test binary about so many bytes. The race detector's shadow
// memory counts against a limit too.
func MemoryLimit(bytes int64) int64 {
	info, ok := debug.ReadBuildInfo()
	if ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return 5 * bytes
	}
	return bytes
}

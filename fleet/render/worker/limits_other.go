//go:build !linux

package worker

import (
	"errors"
	"os/exec"
)

func dieWithParent(*exec.Cmd) {}

// bound refuses to serve without a memory limit. Only the hub renders in a subprocess, and the hub runs on Linux.
func bound(int64) error { return errors.New("rendering in a memory-limited subprocess needs Linux") }

func privateBytes(int) int64 { return 0 }

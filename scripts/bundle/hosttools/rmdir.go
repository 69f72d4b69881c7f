package main

import (
	"strings"
	"syscall"
)

// rmdir takes one directory and no options. atoll runs it where the system call could block; see package ext4.
func rmdir(args []string) int {
	if len(args) != 1 || strings.HasPrefix(args[0], "-") {
		return complain(exitUsage, "rmdir", "give one directory and no options")
	}
	if err := syscall.Rmdir(args[0]); err != nil {
		return complain(exitUsage, "rmdir", "%s: %v", args[0], err)
	}
	return 0
}
